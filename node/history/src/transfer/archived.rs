//! Search for objects that a lifecycle rule has archived. A store lists them like others, but refuses to read them.

use super::{RetryingStore, TransferError, run_all};
use crate::store::ObjectInfo;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Some rules archive only objects without recent reads, so a part of the sample must change with each backup.
const RANDOM_OBJECTS: usize = 16;

/// Returns the paths of the archived objects. Tests all objects only if a sample has an archived one.
pub(super) async fn find(
    location: &RetryingStore,
    mut objects: Vec<&ObjectInfo>,
) -> Result<BTreeSet<String>, TransferError> {
    objects.sort_by_cached_key(|object| xxh3_64_with_seed(object.path.as_bytes(), location.settings.seed));
    let mut sample = oldest_by_kind(&objects);
    sample.extend(objects.iter().take(RANDOM_OBJECTS));
    let archived = test_each(location, sample).await?;
    if archived.is_empty() { Ok(archived) } else { test_each(location, objects).await }
}

/// Returns the oldest object of each folder and magnitude. Rules select by age, prefix and size: S3 leaves out objects below 128 KiB.
fn oldest_by_kind<'a>(objects: &[&'a ObjectInfo]) -> BTreeSet<&'a ObjectInfo> {
    let mut oldest = BTreeMap::new();
    for &object in objects {
        // All paths begin with `objects/`.
        let kind = (object.path.split('/').nth(1), object.size_bytes.checked_ilog2());
        let entry = oldest.entry(kind).or_insert(object);
        if object.modified < entry.modified {
            *entry = object;
        }
    }
    oldest.into_values().collect()
}

async fn test_each<'a>(
    location: &RetryingStore,
    objects: impl IntoIterator<Item = &'a ObjectInfo>,
) -> Result<BTreeSet<String>, TransferError> {
    let tests = objects.into_iter().map(|object| (0, path_if_archived(location, object)));
    Ok(run_all(tests).await?.into_iter().flatten().collect())
}

async fn path_if_archived(
    location: &RetryingStore,
    object: &ObjectInfo,
) -> Result<Option<String>, TransferError> {
    match location.check_readable(&object.path, object.size_bytes).await {
        Ok(()) => Ok(None),
        // The backup lists the objects again, and copies the missing ones.
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) if error.is_archived() => Ok(Some(object.path.clone())),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::time::EventTime;

    #[test]
    fn small_old_objects_do_not_hide_a_large_one() {
        let objects = [("raw/a", 100, 2), ("raw/b", 100, 1), ("raw/c", 200_000, 3), ("days/d", 100, 4)].map(
            |(path, size_bytes, ms)| ObjectInfo {
                path: format!("objects/{path}"),
                size_bytes,
                modified: EventTime::from_unix_ms(ms),
            },
        );
        assert_eq!(oldest_by_kind(&objects.each_ref()), objects[1..].iter().collect());
    }
}
