//! The released forms of a queue's settings: two halves of a [`QueueConfig`], which are also stored apart.

use crate::internal::{join_config, split_config};
use crate::store::{Define, QueueFilter};
use crate::{Namespace, QueueConfig, Result, Store};

/// [`Store::config`] for a store that has only the halves.
pub(crate) async fn config(store: &(impl Store + ?Sized), namespace: Namespace) -> Result<QueueConfig> {
    let mut overview = store.queues(QueueFilter { namespace: Some(namespace.clone()), activity: None }).await?;
    overview.unreadable.pop().map_or(Ok(()), Err)?;
    let settings = overview.queues.pop().map(|(queue, _)| queue.settings).unwrap_or_default();
    Ok(join_config(&settings, store.policy(namespace).await?))
}

/// [`Store::swap_config`] for a store that has only the halves.
pub(crate) async fn swap_config(
    store: &(impl Store + ?Sized),
    namespace: Namespace,
    expected: QueueConfig,
    config: QueueConfig,
) -> Result<bool> {
    config.check()?;
    let is_current = store.config(namespace.clone()).await? == expected;
    let ((before, expected), (after, rest)) = (split_config(expected), split_config(config));
    let is_swapped = is_current && store.swap_policy(namespace.clone(), expected, rest).await?;
    if is_swapped && before != after {
        store.define(Define::Queue(namespace, after)).await?;
    }
    Ok(is_swapped)
}

/// [`Store::swap_policy`] for a store that has [`Store::swap_config`].
pub async fn swap_policy(
    store: &impl Store,
    namespace: Namespace,
    expected: QueueConfig,
    policy: QueueConfig,
) -> Result<bool> {
    policy.check()?;
    loop {
        let current = store.config(namespace.clone()).await?;
        let (settings, rest) = split_config(current.clone());
        if rest != expected {
            return Ok(false);
        }
        if store.swap_config(namespace.clone(), current, join_config(&settings, policy.clone())).await? {
            return Ok(true);
        }
    }
}
