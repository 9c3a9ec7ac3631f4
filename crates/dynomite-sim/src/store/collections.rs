//! Implements the commands on lists, sets, hashes and streams for the simulated Redis.

use std::collections::VecDeque;
use std::mem::discriminant;

use dynomite_protocol::resp::write;

use super::Value;
use super::keyspace::{Execution, Outcome, WRONG_TYPE, bulk, count, number};

const SMALL_ID: &str =
    "ERR The ID specified in XADD is equal or smaller than the target stream top item";

type Kind = fn(VecDeque<String>) -> Value;

fn is_of(value: &Value, kind: Kind) -> bool {
    discriminant(value) == discriminant(&kind(VecDeque::new()))
}

fn split(entry: &str) -> (&str, &str) {
    entry.split_once('=').expect("a field has a value")
}

impl Execution<'_> {
    pub(super) fn run_on_collection(&mut self, words: &[&str]) -> Outcome {
        match *words {
            [name @ ("LPUSH" | "RPUSH"), key, element] => {
                let length = self.change(key, Value::List, |list| {
                    let place = if name == "LPUSH" { 0 } else { list.len() };
                    list.insert(place, element.to_owned());
                    list.len()
                })?;
                self.effect(words);
                Ok(count(length))
            }
            ["LPOP", key] => {
                let element = self.change(key, Value::List, VecDeque::pop_front)?;
                if element.is_some() {
                    self.effect(words);
                }
                Ok(bulk(element.as_deref()))
            }
            ["RPOPLPUSH", from, to] => {
                let element = self.change(from, Value::List, VecDeque::pop_back)?;
                if let Some(element) = &element {
                    self.change(to, Value::List, |list| list.push_front(element.clone()))?;
                    self.effect(words);
                }
                Ok(bulk(element.as_deref()))
            }
            [name @ ("SADD" | "SREM"), key, member] => {
                let changed = self.change(key, Value::Set, |set| {
                    match (name, set.binary_search(&member.to_owned())) {
                        ("SADD", Err(at)) => set.insert(at, member.to_owned()),
                        ("SREM", Ok(at)) => drop(set.remove(at)),
                        _ => return false,
                    }
                    true
                })?;
                if changed {
                    self.effect(words);
                }
                Ok(count(changed.into()))
            }
            ["SPOP", key] => {
                let choice = usize::try_from(self.random.below(1 << 30)).unwrap();
                let member =
                    self.change(key, Value::Set, |set| set.remove(choice % set.len().max(1)))?;
                if let Some(member) = &member {
                    self.effect(&["SREM", key, member]);
                }
                Ok(bulk(member.as_deref()))
            }
            ["HSET", key, field, value] => {
                let old = self.replace_field(key, field, Some(value))?;
                self.effect(words);
                Ok(count(old.is_none().into()))
            }
            ["HDEL", key, field] => {
                let old = self.replace_field(key, field, None)?;
                if old.is_some() {
                    self.effect(words);
                }
                Ok(count(old.is_some().into()))
            }
            ["HINCRBY", key, field, amount] => {
                let new = self.field(key, field)?.map_or(Ok(0), number)? + number(amount)?;
                self.replace_field(key, field, Some(&new.to_string()))?;
                self.effect(words);
                Ok(write::integer_reply(new))
            }
            ["XADD", key, id, field, value] => self.add_entry(key, id, [field, value]),
            ["HGET", key, field] => Ok(bulk(self.field(key, field)?)),
            ["HKEYS", key] => {
                let entries = self.read(key, Value::Hash)?;
                Ok(write::strings_reply(entries.iter().map(|it| split(it).0)))
            }
            ["SMEMBERS", key] => Ok(write::strings_reply(self.read(key, Value::Set)?.iter())),
            ["LRANGE", key, "0", "-1"] => {
                Ok(write::strings_reply(self.read(key, Value::List)?.iter()))
            }
            // Reject the deliberately faulty command here too. It arrives as a client's command
            // when the writes of the other side of a partition are merged.
            _ if words == super::FAULTY_EFFECT => Err("ERR the effect has lost its key"),
            _ => panic!("the model store does not know {words:?}"),
        }
    }

    fn add_entry(&mut self, key: &str, id: &str, [field, value]: [&str; 2]) -> Outcome {
        let parse = |id: &str| {
            let (time, sequence) = id.split_once('-').expect("an id has two parts");
            Ok::<_, &str>((number(time)?, number(sequence)?))
        };
        let entries = self.read(key, Value::Stream)?;
        let last = entries.last().map_or(Ok((0, 0)), |it| parse(split(it).0))?;
        let (time, sequence) = match id {
            "*" => (self.clock, 0).max((last.0, last.1 + 1)),
            given => parse(given)?,
        };
        if (time, sequence) <= last {
            return Err(SMALL_ID);
        }
        let id = format!("{time}-{sequence}");
        self.change(key, Value::Stream, |it| {
            it.push_back(format!("{id}={value}"));
        })?;
        self.effect(&["XADD", key, &id, field, value]);
        Ok(bulk(Some(&id)))
    }

    fn read(&mut self, key: &str, kind: Kind) -> Result<Vec<&str>, &'static str> {
        match self.item(key) {
            None => Ok(Vec::new()),
            Some(item) if is_of(&item.value, kind) => Ok(item.value.elements()),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    fn field(&mut self, key: &str, field: &str) -> Result<Option<&str>, &'static str> {
        let mut entries = self.read(key, Value::Hash)?.into_iter().map(split);
        Ok(entries.find(|it| it.0 == field).map(|it| it.1))
    }

    /// Sets a hash field, or deletes it if `value` is `None`. Returns the old entry as
    /// `field=value`.
    fn replace_field(
        &mut self,
        key: &str,
        field: &str,
        value: Option<&str>,
    ) -> Result<Option<String>, &'static str> {
        self.change(key, Value::Hash, |entries| {
            let found = entries.binary_search_by(|it| split(it).0.cmp(field));
            let old = found.ok().and_then(|at| entries.remove(at));
            if let (Ok(at) | Err(at), Some(value)) = (found, value) {
                entries.insert(at, format!("{field}={value}"));
            }
            old
        })
    }

    /// Edits a collection. A missing key counts as an empty collection, and a collection that ends
    /// up empty is removed.
    fn change<T>(
        &mut self,
        key: &str,
        kind: Kind,
        change: impl FnOnce(&mut VecDeque<String>) -> T,
    ) -> Result<T, &'static str> {
        if self.item(key).is_none() {
            self.put(key, kind(VecDeque::new()), None);
        }
        let value = self.stored(key).map(|item| &mut item.value);
        let Some(
            Value::List(items) | Value::Set(items) | Value::Hash(items) | Value::Stream(items),
        ) = value.filter(|it| is_of(it, kind))
        else {
            return Err(WRONG_TYPE);
        };
        let result = change(items);
        if items.is_empty() {
            self.remove(key);
        }
        Ok(result)
    }
}
