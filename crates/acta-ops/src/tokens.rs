//! Access tokens. The ledger keeps only their SHA-256, which is enough for 256 random bits.

use acta::Ledger;
use acta_core::store::Record;
use acta_core::{Error, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::audit::Author;

const KIND: &str = "token";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Reader,
    Producer,
    Robot,
    Operator,
}

impl Role {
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

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Token {
    pub name: Name,
    pub roles: Vec<Role>,
    /// The queues that the token is bound to; all if empty.
    pub queues: Vec<Namespace>,
    pub created_at: Timestamp,
}

#[derive(Serialize, Deserialize)]
pub struct StoredToken {
    pub token: Token,
    pub sha256: String,
}

/// Stores a token and returns its secret.
pub async fn create(ledger: &Ledger, token: Token, author: &Author) -> Result<String> {
    let (secret, name) = (format!("acta_{}", crate::random_hex::<32>()?), token.name.clone());
    let record = Record::new(KIND, name.as_str(), &StoredToken { token, sha256: crate::sha256(&secret) })?;
    if !ledger.store().swap_record(None, record).await? {
        return Err(Error::conflict(format!("a token named {name} exists; revoke it or choose another name")));
    }
    author.record(ledger, format!("create token {name}")).await;
    Ok(secret)
}

pub async fn list(ledger: &Ledger) -> Result<Vec<StoredToken>> {
    ledger.store().records(KIND.into(), None).await?.iter().map(Record::decode).collect()
}

pub async fn revoke(ledger: &Ledger, name: &str, author: &Author) -> Result<()> {
    let record = ledger.store().records(KIND.into(), Some(name.into())).await?.pop();
    let record = record.ok_or_else(|| Error::not_found("token", name))?;
    // Tokens never change, so a failed swap means that this one is already gone.
    ledger.store().swap_record(Some(record.value.clone()), record.expiring(Timestamp::MIN)).await?;
    author.record(ledger, format!("revoke token {name}")).await;
    Ok(())
}
