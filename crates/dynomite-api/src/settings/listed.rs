//! Checks a store setting against the list of settings that its kind of store supports.

use dynomite_protocol::store::listed_settings::Shape;

use super::{STORE, SettingError, Treatment, shown_name, treatment, wrong};
use crate::contract::StoreKind;

/// Checks that a kind of store accepts a setting. Some kinds have a list of allowed settings. The
/// other kinds accept every setting that does not belong to a different kind.
///
/// # Errors
/// When the setting is another kind's or is not listed, or its value is invalid.
pub fn check_listed(kind: StoreKind, name: &str, value: &str) -> Result<(), SettingError> {
    if let Some(shape) = shape(kind, name).filter(|shape| !shape.allows(value)) {
        return Err(wrong(STORE, name, &shape.to_string()));
    }
    if takes(kind, name) {
        return Ok(());
    }
    let key = shown_name(name);
    match StoreKind::ALL.into_iter().find(|other| takes(*other, name)) {
        Some(owner) => Err(SettingError::OtherKind { key, kind, owner }),
        None if kind.listed_settings().is_some() => Err(SettingError::Unlisted { key, kind }),
        None => Ok(()),
    }
}

fn shape(kind: StoreKind, name: &str) -> Option<Shape> {
    let mut list = kind.listed_settings()?.iter();
    list.find_map(|(listed, shape)| (*listed == name).then_some(*shape))
}

fn takes(kind: StoreKind, name: &str) -> bool {
    match kind.listed_settings() {
        Some(_) => shape(kind, name).is_some(),
        None => treatment(name).is_some_and(|it| !matches!(it, Treatment::Refused(_))),
    }
}
