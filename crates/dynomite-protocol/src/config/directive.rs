//! Parses the value of one key (a directive) in `dynomite.yml`, and rejects malformed values.

use std::fmt::Display;
use std::str::FromStr;

use serde_yaml::Value;

use super::parser::ConfigError;
use crate::database::DatabaseSet;

pub(super) struct Directive<'a> {
    pub(super) key: &'a str,
    pub(super) value: &'a Value,
}

impl Directive<'_> {
    pub(super) fn wrong(&self, why: impl Into<String>) -> ConfigError {
        ConfigError::Value {
            key: self.key.to_owned(),
            why: why.into(),
        }
    }

    /// Reads a string, number or boolean as text. Fails for an empty value.
    pub(super) fn text(&self) -> Result<String, ConfigError> {
        let text = match self.value {
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            Value::Bool(flag) => flag.to_string(),
            Value::Null => return Err(self.wrong("is empty")),
            _ => return Err(self.wrong("must be one value; quote it if it has brackets")),
        };
        if text.is_empty() {
            return Err(self.wrong("is empty"));
        }
        Ok(text)
    }

    /// Reads a boolean, which must be exactly `true` or `false`.
    pub(super) fn flag(&self) -> Result<bool, ConfigError> {
        match self.text()?.as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            other => Err(self.wrong(format!("must be true or false, not `{other}`"))),
        }
    }

    pub(super) fn databases(&self) -> Result<DatabaseSet, ConfigError> {
        DatabaseSet::from_str(&self.text()?).map_err(|why| self.wrong(why.to_string()))
    }

    /// Reads a number from `min` to `max`, which must be written in plain decimal digits.
    pub(super) fn number<T>(&self, min: T, max: T) -> Result<T, ConfigError>
    where
        T: FromStr + Display + PartialOrd + Copy,
    {
        let text = self.text()?;
        let digits = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse()
            .ok()
            .filter(|number| digits && (min..=max).contains(number))
            .ok_or_else(|| {
                self.wrong(format!(
                    "must be a whole number from {min} to {max} in plain digits, not `{text}`"
                ))
            })
    }

    pub(super) fn list(&self) -> Result<Vec<String>, ConfigError> {
        let Value::Sequence(items) = self.value else {
            return Err(self.wrong("must be a list, one `- entry` a line"));
        };
        items
            .iter()
            .map(|value| {
                let key = self.key;
                Directive { key, value }.text()
            })
            .collect()
    }
}
