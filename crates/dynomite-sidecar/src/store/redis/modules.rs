//! Checks which module data types a store uses, and which it can load.

use std::collections::BTreeSet;

use dynomite_protocol::database::Database;
use dynomite_protocol::store::{DataType, Info, Module, Modules};
use redis::RedisResult;
use tokio::time::{Instant, sleep};

use crate::job_failure::JobFailure;
use crate::site::Site;
use crate::store::resp::connect_own;

/// A script that returns the types of one `SCAN` page of keys. The key names never leave the store.
const TYPES: &str = "local page = redis.call('SCAN', ARGV[1], 'COUNT', 500) \
    for i, key in ipairs(page[2]) do page[2][i] = redis.call('TYPE', key).ok end return page";

/// Lua code that defines the function `definitions`, which returns the definition of each search
/// index.
pub(crate) const DEFINITIONS: &str = include_str!("indexes.lua");

/// The name of the module data type in which valkey-search saves its indexes.
const VALKEY_INDEXES: &str = "Vk-Search";

/// Returns which of the `sought` modules some key or index needs. The search stops once it has
/// found them all.
pub(crate) async fn in_use(site: &Site, sought: Modules) -> RedisResult<Modules> {
    let mut store = connect_own(site).await?;
    let definitions: Vec<Vec<u8>> = redis::cmd("EVAL")
        .arg(format!("{DEFINITIONS} return definitions()"))
        .arg(0)
        .query_async(&mut store)
        .await?;
    let of_indexes = definitions.iter().flat_map(|it| {
        let is_on_json = it.array_windows().any(|it| it == b"key_type JSON");
        [Some(Module::Search), is_on_json.then_some(Module::Json)]
    });
    let mut missing = sought.without(of_indexes.flatten().collect());
    for database in Database::all() {
        redis::cmd("SELECT")
            .arg(database.in_store().0)
            .exec_async(&mut store)
            .await?;
        let mut cursor = 0_u64;
        while !missing.is_empty() {
            let began = Instant::now();
            let types: Vec<String>;
            (cursor, types) = redis::cmd("EVAL")
                .arg(TYPES)
                .arg(0)
                .arg(cursor)
                .query_async(&mut store)
                .await?;
            missing = missing.without(
                types
                    .iter()
                    .filter_map(|it| DataType::named(it)?.module)
                    .collect(),
            );
            if cursor == 0 {
                break;
            }
            // Sleep three times as long as the step took, to leave most of the store's time to
            // clients.
            sleep(3 * began.elapsed()).await;
        }
    }
    Ok(sought.without(missing))
}

/// Fails if the store cannot load one of these data types. If the store does not answer, the check
/// passes, and any problem shows during the load.
pub async fn check_types(site: &Site, types: &BTreeSet<String>) -> Result<(), JobFailure> {
    for name in types {
        if let Ok(Some(remedy)) = remedy_for(site, name).await {
            let message =
                format!("the backup has data of the type {name}, which the store lacks: {remedy}");
            return Err(JobFailure::permanent("DoesNotFit", message));
        }
    }
    Ok(())
}

/// Fails if the backup has keys outside database 0 and the store has the search module, whose
/// indexes would mix up those keys with the keys of database 0.
pub(crate) async fn check_databases(site: &Site, other_keys: u64) -> Result<(), JobFailure> {
    if other_keys > 0 && loaded(site).await.is_ok_and(|it| it.has(Module::Search)) {
        let message = format!(
            "the backup has {other_keys} keys outside of database 0, and a ring with the module Search has only that database: restore it in a ring without Search"
        );
        return Err(JobFailure::permanent("DoesNotFit", message));
    }
    Ok(())
}

async fn loaded(site: &Site) -> RedisResult<Modules> {
    let mut store = connect_own(site).await?;
    let info: String = redis::cmd("INFO")
        .arg("modules")
        .query_async(&mut store)
        .await?;
    Ok(Info::parse(&info).modules())
}

/// Advice on how to get support for the data type `name`. `None` if the store may support it
/// already.
async fn remedy_for(site: &Site, name: &str) -> RedisResult<Option<String>> {
    let Some(DataType {
        module,
        command,
        maker,
        ..
    }) = DataType::named(name)
    else {
        // This release does not know the type. Accept it if the store has any module, because a
        // newer version of that module may define the type.
        let may_have = !loaded(site).await?.is_empty() && name != VALKEY_INDEXES;
        let remedy =
            "no ring loads its module, so delete such keys and indexes where the data comes from";
        return Ok((!may_have).then(|| remedy.to_owned()));
    };
    let mut store = connect_own(site).await?;
    let [known]: [redis::Value; 1] = redis::cmd("COMMAND")
        .arg("INFO")
        .arg(command)
        .query_async(&mut store)
        .await?;
    let named = module.map(|it| format!("name {it} in spec.store.modules, and "));
    Ok((known == redis::Value::Nil)
        .then(|| format!("{}use an image of {maker}", named.unwrap_or_default())))
}
