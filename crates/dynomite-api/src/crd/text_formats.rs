//! Validates the formats of text fields, each with a helpful error message.
//!
//! Every format is a CEL rule, because the error for a schema's `pattern` shows only the regular
//! expression. Each rule sits on its own field, so the API server skips it while that field is
//! unchanged. An existing object with an invalid value therefore stays editable.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{JSON, JSONSchemaProps};

use super::remote_seeds::SEED_FORMS;
use super::schema::{require, rule};
use super::time_formats::{CRON_PATTERN, PERIOD_RULE};
use Check::{Cel, Keys, Pattern};

/// A format that certain fields must have.
pub(super) struct Form {
    /// The suffixes of the paths of those fields.
    pub(super) fields: &'static [&'static str],
    pub(super) check: Check,
    pub(super) message: &'static str,
}

pub(super) enum Check {
    /// The text matches this regular expression.
    Pattern(&'static str),
    /// Every key of the map matches this regular expression.
    Keys(&'static str),
    /// This CEL expression is true.
    Cel(&'static str),
}

const DNS_LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
const DNS_NAME: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";
const LABEL_VALUE: &str = "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$";
const LABEL_KEY: &str =
    r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?$";
/// Matches an image reference: registry, path, tag and digest.
const IMAGE: &str = "^([A-Za-z0-9][-A-Za-z0-9.]*(:[0-9]+)?/|[[][0-9a-fA-F:]+[]](:[0-9]+)?/)?\
    [a-z0-9]([-a-z0-9._]*[a-z0-9])?(/[a-z0-9]([-a-z0-9._]*[a-z0-9])?)*\
    (:[A-Za-z0-9_][-A-Za-z0-9_.]*)?(@[A-Za-z0-9+._-]+:[0-9a-fA-F]+)?$";

const FORMS: &[Form] = &[
    Form {
        fields: &[
            ".spec.datacenter",
            ".spec.home.datacenter",
            ".remoteDatacenters[].name",
        ],
        check: Pattern(DNS_LABEL),
        message: "a datacenter's name is made of lower-case letters, digits and '-', such as dc1: nodes and seeds carry it",
    },
    Form {
        fields: &[".spec.racks"],
        check: Cel("self.size() >= 1 && self.all(r, self.exists_one(o, o.name == r.name))"),
        message: "racks needs at least one rack, and each a name of its own, such as dc1-a, dc1-b and dc1-c: each rack is one full copy of the data",
    },
    Form {
        fields: &[".racks[].name"],
        check: Pattern(DNS_LABEL),
        message: "a rack's name becomes a part of the names of pods and Services: lower-case letters, digits and '-', such as dc1-a",
    },
    Form {
        fields: &[".racks[].zone"],
        check: Pattern(LABEL_VALUE),
        message: "zone is a value of the nodes' label topology.kubernetes.io/zone, such as eu-west-1a: letters, digits, '-', '_' and '.'",
    },
    Form {
        fields: &[".storage.className", ".scratchVolume.className"],
        check: Pattern(DNS_NAME),
        message: "className is the name of a StorageClass (`kubectl get storageclass`), such as gp3: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[".priorityClassName"],
        check: Pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$"),
        message: "priorityClassName is the name of a PriorityClass (`kubectl get priorityclass`), such as high-priority: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[".image"],
        check: Pattern(IMAGE),
        message: "image is a reference such as docker.io/valkey/valkey:8.1, in lower case, without blanks and without a scheme such as http://",
    },
    Form {
        fields: &[".modules[].path"],
        check: Pattern(r"^/[-+./\w]+$"),
        message: "path is a file in the store's image, such as /usr/lib/valkey/libjson.so",
    },
    Form {
        fields: &[".clusterDomain"],
        check: Pattern(DNS_NAME),
        message: "clusterDomain is the DNS domain of Kubernetes, such as cluster.local: lower-case letters, digits, '-' and '.', without a dot at its end",
    },
    Form {
        fields: &[".labels", ".nodeSelector"],
        check: Keys(LABEL_KEY),
        message: "a label's key is a name such as team or example.com/team: up to 63 letters, digits, '-', '_' and '.', perhaps after a lower-case domain and '/'",
    },
    Form {
        fields: &[".annotations"],
        check: Keys(r"(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[a-z0-9]([-\w.]{0,61}[a-z0-9])?$"),
        message: "an annotation's key is a name such as note or example.com/note: up to 63 letters, digits, '-', '_' and '.', perhaps after a domain and '/'",
    },
    Form {
        fields: &[".labels{}", ".nodeSelector{}", ".tolerations[].value"],
        check: Pattern(LABEL_VALUE),
        message: "the value is made of letters, digits, '-', '_' and '.', and begins and ends with a letter or digit, such as team-a",
    },
    Form {
        fields: &[".tolerations[].key"],
        check: Pattern(r"^(([-a-z0-9.]+/)?[-\w.]+)?$"),
        message: "key is the key of a taint alone, such as dedicated or example.com/pool: value and effect have fields of their own",
    },
    Form {
        fields: &[".loadBalancerClass"],
        check: Pattern(LABEL_KEY),
        message: "loadBalancerClass is a name such as example.com/internal, without blanks and without a scheme",
    },
    Form {
        fields: &[".describe"],
        check: Pattern(
            "^http://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/admin/cluster_describe$",
        ),
        message: "describe is the URL at which the other datacenter describes itself, such as http://node.example:8080/REST/v1/admin/cluster_describe: http, and a path that ends in /admin/cluster_describe",
    },
    Form {
        fields: &[".gateway.address"],
        check: Pattern("^([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]{1,5})?$"),
        message: "address is a host with or without a port, and without a scheme, such as gateway.example.com, 192.0.2.7:8443 or [2001:db8::7]",
    },
    Form {
        fields: &[
            ".describe",
            ".endpoint",
            ".stsEndpoint",
            ".proxy.url",
            ".gateway.address",
        ],
        check: Cel(
            r"!self.matches(r'^(\w+://)?[^/]*:\d+(/|$)') || [double(self.find(r':\d+(/|$)').find(r'\d+'))].all(port, port >= 1.0 && port <= 65535.0)",
        ),
        message: "the port of a URL is a number from 1 to 65535, such as 8080",
    },
    Form {
        fields: &[".stores[].name", ".schedules[].name"],
        check: Pattern(DNS_LABEL),
        message: "the name is made of lower-case letters, digits and '-', such as main or every-night",
    },
    Form {
        fields: &[".credentialsSecret", ".keySecret"],
        check: Pattern(DNS_NAME),
        message: "give the name of a Secret in the cluster's namespace, without the namespace, such as backup-keys: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[
            ".passwordSecret",
            "TokenSecret",
            ".users[].secret",
            ".users[].configMap",
            ".certificateSecret",
            ".caSecret",
            ".linkSecret",
            ".peerCaSecrets[]",
            ".issuerRef.name",
        ],
        check: Pattern(DNS_NAME),
        message: "give the name of an object in the cluster's namespace, without the namespace, such as ring-keys: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[".issuerRef.kind", ".issuerRef.group"],
        check: Pattern(r"^[-A-Za-z0-9.]+$"),
        message: "give the issuer's kind and group as its manifest has them, such as ClusterIssuer and cert-manager.io, without a version",
    },
    Form {
        fields: &[".users[].key"],
        check: Pattern(r"^[-\w.]+$"),
        message: "key is the name of an entry, such as users.acl: letters, digits, '-', '_' and '.'",
    },
    Form {
        fields: &[".hostNames[]"],
        check: Cel(r"isIP(self) || self.matches(r'^(\*\.)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')"),
        message: "give a host name in lower case or an address, without scheme and port, such as cache.example.com or 192.0.2.7",
    },
    Form {
        fields: &[".serviceAccountName"],
        check: Pattern(DNS_NAME),
        message: "give the name of a ServiceAccount in the cluster's namespace, without the namespace, such as ring-backups: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[".claimName"],
        check: Pattern(DNS_NAME),
        message: "give the name of a PersistentVolumeClaim in the cluster's namespace, without the namespace, such as ring-backups: lower-case letters, digits, '-' and '.'",
    },
    Form {
        fields: &[".keyId"],
        check: Pattern(r"^[-\w.]+$"),
        message: "keyId is the name of an entry of keySecret, such as key-1: letters, digits, '-', '_' and '.'",
    },
    // Allow a slash at either end, because the operator removes it.
    Form {
        fields: &[".stores[].prefix"],
        check: Pattern(r"^/?([-\w.]*[-\w][-\w.]*(/|$))*$"),
        message: "prefix is a path within the bucket, without scheme and bucket, such as team/backups: letters, digits, '-', '_' and '.', with single slashes",
    },
    Form {
        fields: &[".local.path"],
        check: Pattern(r"^$|^[-\w.]*[-\w][-\w.]*(/[-\w.]*[-\w][-\w.]*)*$"),
        message: "path is a directory within the volume, without a slash at either end, such as team/backups: letters, digits, '-', '_' and '.'",
    },
    Form {
        fields: &[".bucket"],
        check: Pattern(r"^[A-Za-z0-9][-\w.]*$"),
        message: "bucket is the bucket's name alone, such as backups: for s3://backups/team or gs://backups/team write bucket: backups, and prefix: team beside the store's name",
    },
    // Allow almost any region, because services other than Amazon's name their regions freely.
    Form {
        fields: &[".s3.region"],
        check: Pattern(r"^[^\s/\x22\x27]([^/]*[^\s/])?$"),
        message: "region is the region's code alone, such as eu-central-1: a URL belongs in endpoint",
    },
    Form {
        fields: &[".endpoint"],
        check: Cel(r"self.matches(r'^https?://\S+$') && !self.matches('://.*://')"),
        message: "endpoint is a URL with one scheme and without blanks, such as https://minio.storage:9000, or http://minio.storage:9000 for a service without TLS",
    },
    Form {
        fields: &[".stsEndpoint"],
        check: Cel(r"self.matches(r'^https://\S+$') && !self.matches('://.*://')"),
        message: "stsEndpoint is a URL with https and without blanks, such as https://minio.storage:9000: the pods' token is only sent over TLS",
    },
    Form {
        fields: &[".roleArn"],
        check: Pattern(r"^\S+$"),
        message: "roleArn names a role without blanks, such as arn:aws:iam::111122223333:role/backups",
    },
    Form {
        fields: &[".audience"],
        check: Pattern(r"^\S+$"),
        message: "audience is one word without blanks, such as sts.amazonaws.com",
    },
    Form {
        fields: &[".azure.account"],
        check: Pattern("^[a-z0-9]+$"),
        message: "account is the storage account's name alone, in lower-case letters and digits, such as shop for https://shop.blob.core.windows.net",
    },
    Form {
        fields: &[".azure.container"],
        check: Pattern("^[$a-z0-9][-a-z0-9]*$"),
        message: "container is the container's name alone, in lower-case letters, digits and '-', such as backups: a path belongs in the store's prefix",
    },
    Form {
        fields: &[".cron"],
        check: Pattern(CRON_PATTERN),
        message: "cron has five fields (minute, hour, day of the month, month, day of the week), such as '30 2 * * *' or '0 */6 * * *', or is @hourly, @daily, @weekly, @monthly or @yearly: leave seconds and year out, and put a time zone into timeZone",
    },
    Form {
        fields: &[".timeZone"],
        check: Pattern(r"^[-\w+/]+$"),
        message: "timeZone is the name of a time zone without blanks, such as UTC, Europe/Berlin or America/New_York",
    },
    Form {
        fields: &[".retention.age", ".log.retention", ".verify.interval"],
        check: Cel(PERIOD_RULE),
        message: "give a whole number of hours, days or weeks, such as 12h, 30d or 8w: write months and years in days",
    },
    Form {
        fields: &[".spec.cluster"],
        check: Pattern("^[a-z]([-a-z0-9]*[a-z0-9])?$"),
        message: "cluster is the name of a DynomiteCluster in this namespace (`kubectl get dyn`), without the namespace, such as ring: lower-case letters, digits and '-'",
    },
    Form {
        fields: &[".spec.directory"],
        check: Pattern(r"^[-\w.]+(/[-\w.]+)*/?$"),
        message: "directory is the backup's path within the bucket, without scheme, bucket and leading slash, such as dynomite/NAMESPACE/CLUSTER/UID/20261120T000000Z-00c0ffee00c0ffee-nightly/",
    },
    Form {
        fields: &[".from.id"],
        check: Pattern(r"^[-\w.]+$"),
        message: "id is a backup's name, or the last part of its directory without slashes, such as 20261120T000000Z-00c0ffee00c0ffee-nightly",
    },
    Form {
        fields: &[".from.asOf"],
        check: Cel(
            r"self.matches(r'(?i)^\d{4}-\d\d-\d\dT([01]\d|2[0-3]):[0-5]\d:[0-5]\d([.,]\d+)?(Z|[-+]\d\d:\d\d)$') && !format.date().validate(self.substring(0, 10)).hasValue()",
        ),
        message: "asOf is a day of the calendar with a time and a time zone, such as 2026-11-20T00:00:00Z or 2026-11-20T14:30:00+01:00",
    },
    Form {
        fields: &[".manager.date"],
        check: Pattern(r"^\d{4}-\d\d-\d\d$"),
        message: "date is year, month and day, such as 2026-11-20",
    },
];

pub(super) fn forms() -> impl Iterator<Item = &'static Form> {
    FORMS.iter().chain(SEED_FORMS)
}

/// Adds the rules for the field of a spec at this path.
pub(super) fn constrain(schema: &mut JSONSchemaProps, path: &str) {
    limit_size(schema, path);
    limit_words(schema, path);
    if path.ends_with(".asOf") {
        // Remove `format`, so that the user sees our rule's message. A value that violates `format`
        // is a type error, after which the API server evaluates no CEL rule.
        schema.format = None;
    }
    let applies = |form: &&Form| form.fields.iter().any(|end| path.ends_with(end));
    for form in forms().filter(applies) {
        let expression = match form.check {
            Pattern(pattern) => format!("self.matches(r'{pattern}')"),
            Keys(pattern) => format!("self.all(key, key.matches(r'{pattern}'))"),
            Cel(expression) => expression.to_owned(),
        };
        require(schema, rule(expression, form.message));
    }
}

/// Sets maximum sizes. The API server accepts a CEL rule only if it can bound the rule's cost from
/// the sizes of its fields.
fn limit_size(schema: &mut JSONSchemaProps, path: &str) {
    let is = |ends: &[&str]| ends.iter().any(|end| path.ends_with(end));
    if is(&[".labels", ".nodeSelector", ".annotations"]) {
        schema.max_properties = Some(256);
    } else if is(&[".tolerations"]) {
        schema.max_items = Some(128);
    } else if is(&[
        ".labels{}",
        ".nodeSelector{}",
        ".tolerations[].value",
        ".asOf",
        ".date",
    ]) {
        schema.max_length = Some(63);
    } else if is(&[".tolerations[].key", ".priorityClassName"]) {
        schema.max_length = Some(317);
    }
}

/// Adds enums to string fields of which pods accept only certain values. A wrong value then fails
/// at admission, and not during a rolling restart.
fn limit_words(schema: &mut JSONSchemaProps, path: &str) {
    let words: &[&str] = match path {
        p if p.ends_with(".tolerations[].operator") => &["Exists", "Equal"],
        p if p.ends_with(".tolerations[].effect") => {
            &["NoSchedule", "PreferNoSchedule", "NoExecute"]
        }
        p if p.ends_with(".whenUnsatisfiable") => &["DoNotSchedule", "ScheduleAnyway"],
        p if p.ends_with("AffinityPolicy") || p.ends_with("TaintsPolicy") => &["Honor", "Ignore"],
        p if p.ends_with("[].operator") && p.contains(".nodeAffinity.") => {
            &["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"]
        }
        p if p.ends_with("matchExpressions[].operator") => {
            &["In", "NotIn", "Exists", "DoesNotExist"]
        }
        _ => &[],
    };
    if !words.is_empty() {
        schema.enum_ = Some(words.iter().map(|word| JSON((*word).into())).collect());
    }
}
