//! Finds the address of the gateway through which other datacenters reach this ring, and publishes
//! it in the ring's link Secret.

use dynomite_api::annotations::LABEL_RACK;
use dynomite_api::contract::PORT_SECURE;
use dynomite_api::crd::ServiceType;
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::{secret, write_secret};
use crate::observed::{AccessSources, owned_by};
use crate::plan::{Pass, Step};
use crate::reason;
use crate::spec::{ObjectKind, SourceName};
use crate::wait::Notice;

/// The status announces the renewal of the ring's CA this long in advance.
const RENEWAL_NOTICE_WINDOW: SignedDuration = SignedDuration::from_hours(30 * 24);

pub(super) fn publish(pass: &Pass<'_>, sources: &AccessSources, step: &mut Step) {
    // Return silently if the CA is missing or damaged, because the provisioning step reports that.
    let ca = pass.observed.ca_secret.known().and_then(Option::as_ref);
    let Some((ca, renewal)) = ca.and_then(|ca| Some((ca, ca.ca_renewal?))) else {
        return;
    };
    let name = SourceName::secret(pass.cluster.link_secret());
    match address(pass) {
        Ok(address) => write_secret(
            pass,
            sources,
            &name,
            secret::entries(pass, address, &ca.authorities),
            step,
        ),
        Err(why) => step.wait(Notice::waits(
            reason::LINK_PENDING,
            format!("{name} waits for the gateway's address: {why}"),
        )),
    }
    announce_renewal(pass, &name, renewal, step);
}

fn announce_renewal(pass: &Pass<'_>, name: &SourceName, at: Timestamp, step: &mut Step) {
    if at.duration_since(pass.now) <= RENEWAL_NOTICE_WINDOW {
        let message = format!(
            "the ring gets a new CA at {at:.0}: copy {name} to the other datacenters right afterwards, because they accept no new connection until then"
        );
        step.wait(Notice::informs(reason::LINK_CA_DUE, message));
    }
}

/// The gateway's `host:port` for other datacenters.
fn address(pass: &Pass<'_>) -> Result<String, String> {
    let cluster = pass.cluster;
    let declared = cluster.spec.gateway.clone().unwrap_or_default();
    let name = cluster.gateway_service();
    let service = pass.observed.services.get(&name);
    let node_port = || {
        service?
            .spec
            .as_ref()?
            .ports
            .as_ref()?
            .first()?
            .node_port?
            .try_into()
            .ok()
    };
    let load_balancer = || {
        let ingress = service?
            .status
            .as_ref()?
            .load_balancer
            .as_ref()?
            .ingress
            .as_ref()?
            .first()?;
        ingress.hostname.clone().or_else(|| ingress.ip.clone())
    };
    let port = match declared.type_ {
        Some(ServiceType::NodePort) => {
            node_port().ok_or_else(|| format!("Service {name} has no node port yet"))?
        }
        _ => PORT_SECURE,
    };
    let (host, port) = match (declared.address, declared.type_) {
        (Some(address), _) => secret::address(&address, port)
            .map_err(|why| format!("correct spec.gateway.address, because {why}"))?,
        (None, Some(ServiceType::NodePort)) => {
            return Err(
                "set spec.gateway.address to a name or address of the Kubernetes nodes".to_owned(),
            );
        }
        (None, Some(ServiceType::LoadBalancer)) => {
            let pending = || {
                format!(
                    "Service {name} has no load balancer yet; see its Events, or set spec.gateway.address"
                )
            };
            (load_balancer().ok_or_else(pending)?, port)
        }
        (None, _) => (
            format!(
                "{name}.{}.svc.{}",
                cluster.id.namespace, cluster.spec.cluster_domain
            ),
            port,
        ),
    };
    Ok(if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    })
}

/// Deletes the gateway Service after the gateway was removed from the spec.
pub(super) fn remove(pass: &Pass<'_>, step: &mut Step) {
    if let Some(service) = pass.observed.services.get(&pass.cluster.gateway_service())
        && owned_by(&service.metadata, &pass.cluster.id.uid)
        && service.metadata.deletion_timestamp.is_none()
        // Spare the Service of a rack, which may have the same name in a ring without a gateway.
        && !service.labels().contains_key(LABEL_RACK)
    {
        step.delete(
            ObjectKind::Service,
            &service.metadata,
            false,
            "the spec has no gateway",
        );
    }
}
