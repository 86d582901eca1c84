//! Access tokens. The ledger keeps only their SHA-256, which is enough for 256 random bits.

use crate::Ledger;
use acta_core::interface::RecordKind;
use acta_core::{Error, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use super::grants::{Grant, Right, Scope};
use crate::records::Records;

const TOKENS: Records<StoredToken> = Records::of(RecordKind::Token);
/// The records that outlast tokens: one without a key, and one for each name that was revoked.
const CLOSED: Records<bool> = Records::of(RecordKind::TokensRequired);
/// Only a backup has this record. Its key has a space, so it cannot clash with a token's name.
const BACKUP: Records<Timestamp> = Records::of(RecordKind::TokensRequired);
const BACKUP_KEY: &str = "backup taken";
/// The digest prefix of a token with grants or an expiry. A release that supports neither would let such a token read
/// everything for ever; the prefix keeps that release from recognising the token.
const RESTRICTED: &str = "restricted:";
pub const SECRET_PREFIX: &str = "acta_";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Reader,
    Producer,
    Robot,
    Operator,
}

impl Role {
    /// Every role may also read its queues.
    fn right(self) -> Right {
        match self {
            Self::Reader => Right::Read,
            Self::Producer => Right::Add,
            Self::Robot => Right::Consume,
            Self::Operator => Right::Operate,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Producer => "producer",
            Self::Robot => "robot",
            Self::Operator => "operator",
        }
    }
}

impl std::str::FromStr for Role {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let role =
            [Self::Reader, Self::Producer, Self::Robot, Self::Operator].into_iter().find(|role| role.name() == text);
        role.ok_or_else(|| Error::invalid("role", text, "is not reader, producer, robot or operator"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Token {
    pub name: Name,
    pub roles: Vec<Role>,
    /// The queues that its roles are bound to; all if empty.
    pub queues: Vec<Namespace>,
    pub created_at: Timestamp,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

impl Token {
    pub fn allows(&self, right: Right, scope: Scope<'_>) -> bool {
        let by_role = |role: &Role| role.right().includes(right) || (right == Right::Read && scope != Scope::Ledger);
        (scope.is_within(right, &self.queues) && self.roles.iter().any(by_role))
            || self
                .grants
                .iter()
                .any(|grant| grant.right.includes(right) && scope.is_within(right, grant.queue.as_slice()))
    }

    /// The queues on which the token has a right; `None` means all queues.
    pub fn queues_with(&self, right: Right) -> Option<Vec<Namespace>> {
        let named = self.queues.iter().chain(self.grants.iter().flat_map(|grant| &grant.queue));
        let named = named.flat_map(|queue| [Ok(queue.clone()), acta_core::model::failure_queue::of(queue)]).flatten();
        (!self.allows(right, Scope::AllQueues))
            .then(|| named.filter(|queue| self.allows(right, Scope::Queue(queue))).collect())
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }
}

#[derive(Serialize, Deserialize)]
pub struct StoredToken {
    pub token: Token,
    pub sha256: String,
}

impl StoredToken {
    pub fn has_digest(&self, digest: &str) -> bool {
        self.sha256.trim_start_matches(RESTRICTED) == digest
    }
}

/// Stores a token and returns its secret.
pub async fn create(ledger: &Ledger, token: Token) -> Result<String> {
    if let Some(at) = token.expires_at.filter(|_| token.is_expired(token.created_at)) {
        return Err(Error::invalid("expiry", &at.to_string(), "is not in the future"));
    }
    let (secret, name) = (format!("{SECRET_PREFIX}{}", crate::internal::random_hex::<32>()?), token.name.clone());
    let prefix = if token.grants.is_empty() && token.expires_at.is_none() { "" } else { RESTRICTED };
    let sha256 = format!("{prefix}{}", crate::internal::sha256(&secret));
    close(ledger).await?;
    if !TOKENS.put(ledger, name.as_str(), None, &StoredToken { token, sha256 }, Timestamp::MAX).await? {
        return Err(Error::conflict(format!("a token named {name} exists; revoke it or choose another name")));
    }
    ledger.audit(format!("create token {name}")).await;
    Ok(secret)
}

pub async fn list(ledger: &Ledger) -> Result<Vec<StoredToken>> {
    TOKENS.values(ledger).await
}

pub async fn revoke(ledger: &Ledger, name: &str) -> Result<()> {
    let record = TOKENS.get(ledger, name).await?.ok_or_else(|| Error::not_found("token", name))?;
    close(ledger).await?;
    CLOSED.put(ledger, name, None, &true, Timestamp::MAX).await?;
    // Tokens never change, so a failed swap means that this one is already gone.
    TOKENS.remove(ledger, name, record.version).await?;
    ledger.audit(format!("revoke token {name}")).await;
    Ok(())
}

/// Records in a new backup when it was taken.
pub async fn mark_backup(backup: &Ledger, taken_at: Timestamp) -> Result<()> {
    let read = BACKUP.get(backup, BACKUP_KEY).await?.map(|stored| stored.version);
    BACKUP.put(backup, BACKUP_KEY, read, &taken_at, Timestamp::MAX).await.map(drop)
}

/// If the ledger is a backup that no server has used yet: the warning that it does not know of later revocations.
pub async fn restore_warning(ledger: &Ledger) -> Result<Option<String>> {
    let Some(mark) = BACKUP.get(ledger, BACKUP_KEY).await? else { return Ok(None) };
    let names: Vec<_> = list(ledger).await?.into_iter().map(|stored| stored.token.name.to_string()).collect();
    Ok(Some(format!(
        "this ledger is a backup from {}, so the tokens that were revoked and the sessions that were ended since then \
         work again. Revoke them again with `tokens revoke` and `sessions end`. Its tokens are: {}",
        mark.value,
        if names.is_empty() { "none".into() } else { names.join(", ") }
    )))
}

/// Logs and audits the [`restore_warning`], once.
pub async fn note_restore(ledger: &Ledger) -> Result<()> {
    if let Some((warning, mark)) = restore_warning(ledger).await?.zip(BACKUP.get(ledger, BACKUP_KEY).await?) {
        tracing::warn!("{warning}");
        ledger.audit(format!("restore: {warning}")).await;
        BACKUP.remove(ledger, BACKUP_KEY, mark.version).await?;
    }
    Ok(())
}

/// Returns a test for whether a name is that of a token which can no longer add to a queue, because it has expired or
/// was revoked.
pub(crate) async fn lapses(ledger: &Ledger) -> Result<impl Fn(&str, &Namespace) -> bool> {
    const REVOKED: Records<serde_json::Value> = Records::of(RecordKind::TokensRequired);
    let (tokens, revoked, now) = (TOKENS.all(ledger, "").await?, REVOKED.all(ledger, "").await?, ledger.clock().now());
    Ok(move |name: &str, queue: &Namespace| {
        match tokens.iter().find(|token| token.key == name).map(|found| &found.value.token) {
            Some(token) if token.is_expired(now) => true,
            Some(token) if token.allows(Right::Add, Scope::Queue(queue)) => false,
            _ => revoked.iter().any(|record| record.key == name),
        }
    })
}

/// Records that servers of this ledger must refuse anonymous requests.
pub async fn close(ledger: &Ledger) -> Result<()> {
    CLOSED.put(ledger, "", None, &true, Timestamp::MAX).await.map(drop)
}

/// Whether a ledger that has no tokens had some before, and so still requires them.
pub async fn were_revoked(ledger: &Ledger) -> Result<bool> {
    Ok(CLOSED.get(ledger, "").await?.is_some())
}

/// Like [`were_revoked`], and also searches the audit log, which is the only trace that earlier releases left.
pub async fn find_revocations(ledger: &Ledger) -> Result<bool> {
    if were_revoked(ledger).await? {
        return Ok(true);
    }
    let is_found = ledger.has_audited("revoke token ").await?;
    if is_found && let Err(error) = close(ledger).await {
        tracing::warn!(%error, "could not record that this ledger requires tokens");
    }
    Ok(is_found)
}
