//! Questions to a store about the types of modules.

use std::collections::BTreeSet;

use dynomite_protocol::database::Database;
use dynomite_protocol::store::{DataType, Info, Modules};
use redis::RedisResult;
use tokio::time::{Instant, sleep};

use crate::job_failure::JobFailure;
use crate::site::Site;
use crate::store::resp::connect_own;

/// The types of one page of keys. Their names stay in the store.
const TYPES: &str = "local page = redis.call('SCAN', ARGV[1], 'COUNT', 500) \
    for i, key in ipairs(page[2]) do page[2][i] = redis.call('TYPE', key).ok end return page";

/// The types in which Redis and Valkey save their indexes.
const SEARCH_TYPES: [&str; 3] = ["ft_index0", "scdtype00", "Vk-Search"];

/// The modules that some key needs. The search ends once it has found all `sought` modules.
pub(crate) async fn in_use(site: &Site, sought: Modules) -> RedisResult<Modules> {
    let (mut store, mut missing) = (connect_own(site).await?, sought);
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
            // Clients keep most of the store's time.
            sleep(3 * began.elapsed()).await;
        }
    }
    Ok(sought.without(missing))
}

/// Fails if the store cannot load one of these types. A store that does not answer shows that when it loads.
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

/// `None` if the store may have the type.
async fn remedy_for(site: &Site, name: &str) -> RedisResult<Option<String>> {
    let mut store = connect_own(site).await?;
    let Some(DataType {
        module,
        command,
        maker,
        ..
    }) = DataType::named(name)
    else {
        // A later release of a module may bring further types.
        let info: String = redis::cmd("INFO")
            .arg("modules")
            .query_async(&mut store)
            .await?;
        let may_have = !Info::parse(&info).modules().is_empty() && !SEARCH_TYPES.contains(&name);
        let remedy =
            "no ring loads its module, so delete such keys and indexes where the data comes from";
        return Ok((!may_have).then(|| remedy.to_owned()));
    };
    let [known]: [redis::Value; 1] = redis::cmd("COMMAND")
        .arg("INFO")
        .arg(command)
        .query_async(&mut store)
        .await?;
    let named = module.map(|it| format!("name {it} in spec.store.modules, and "));
    Ok((known == redis::Value::Nil)
        .then(|| format!("{}use an image of {maker}", named.unwrap_or_default())))
}
