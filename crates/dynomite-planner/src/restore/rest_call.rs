//! Creates restores for the old REST call, with the values and rules of the annotation.

use dynomite_api::contract::Call;
use dynomite_api::crd::DynomiteRestore;

use super::annotation::{Response, answer};
use crate::observed::Observed;
use crate::plan::Action;
use crate::rest_calls::{self, Reply};
use crate::spec_validation::Cluster;

/// Handles a REST call for a restore. If the call's restore has ended already, it is not repeated.
pub(crate) fn on_call(cluster: &Cluster, observed: &Observed, call: &Call, from: &str) -> Reply {
    let there = |name: &str| Reply::There {
        object: "DynomiteRestore",
        name: name.to_owned(),
    };
    let by_call = |(_, made): &(&String, &DynomiteRestore)| rest_calls::is_of(*made, call);
    if let Some((name, _)) = observed.restores.iter().find(by_call) {
        return there(name);
    }
    match answer(cluster, observed, from) {
        Ok(Response::There(name)) => there(&name),
        Ok(Response::Make(mut restore)) => {
            rest_calls::mark(&mut *restore, call);
            Reply::Make(Action::MakeRestore(restore))
        }
        Err(why) => Reply::Refused(why),
    }
}
