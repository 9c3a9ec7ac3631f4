//! Validates the seeds (peer addresses) of remote datacenters: their format, port, token and
//! datacenter.

use super::text_formats::Check::{Cel, Pattern};
use super::text_formats::Form;

pub(super) const SEED_FORMS: &[Form] = &[
    // Keep these expressions short, because the API server estimates a rule's cost for 4096 seeds
    // of maximum length.
    Form {
        fields: &[".seeds[]"],
        check: Pattern(r"^[^|\s/]+:\d+(:[^:|\s]+){2}:\d+$"),
        message: "a seed is host:port:rack:datacenter:token, such as node.example:8101:dc2-a:dc2:1383429731, without blanks and without a scheme",
    },
    Form {
        fields: &[".seeds[]"],
        check: Cel(
            r"!self.matches(r':\d+(:[^:]+){3}$') || [self.split(':')].all(p, double(p[size(p) - 4]) >= 1.0 && double(p[size(p) - 4]) <= 65535.0)",
        ),
        message: "a seed's port is a number from 1 to 65535, such as 8101 in node.example:8101:dc2-a:dc2:1383429731",
    },
    Form {
        fields: &[".seeds[]"],
        check: Cel(r"!self.matches(r':\d+$') || double(self.find(r'\d+$')) <= 4294967295.0"),
        message: "a seed ends with the node's token, a number from 0 to 4294967295, such as 1383429731",
    },
    Form {
        fields: &[".remoteDatacenters[]"],
        check: Cel(
            "!has(self.seeds) || self.seeds.all(s, [s.split(':')].all(p, size(p) < 5 || p[size(p) - 2] == self.name))",
        ),
        message: "a seed names another datacenter than its entry: in host:port:rack:datacenter:token write the entry's name, such as node.example:8101:dc2-a:dc2:1383429731 for dc2",
    },
    // Reject the client port 8102, because it is usually a mistake for the peer port 8101. The
    // exception is nodes behind one shared address. They have a port each, and one of those may be
    // 8102.
    Form {
        fields: &[".seeds"],
        check: Cel(
            r"!self.exists(s, s.matches(':8102(:[^:]+){3}$')) || self.exists(s, !s.matches(':810[12]:')) || size(self) > 1 && self[0].find('^.*:810[12]:') != self[1].find('^.*:810[12]:') && self[0].find('^.*:810') == self[1].find('^.*:810')",
        ),
        message: "port 8102 is for clients, and peers connect to 8101: write host:8101:rack:datacenter:token",
    },
];
