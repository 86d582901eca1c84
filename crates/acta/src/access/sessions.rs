//! The sessions of people who have signed in through an identity provider. The ledger keeps only their secrets' digests.

use std::collections::BTreeMap;

use acta_core::interface::RecordKind;
use acta_core::{Error, Label, Name, Result, Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::grants::{Grant, Right};
use super::tokens::Token;
use crate::Ledger;
use crate::internal::{random_hex, sha256};
use crate::records::Records;

const SESSIONS: Records<SignedIn> = Records::of(RecordKind::Session);
pub const SECRET_PREFIX: &str = "session_";
/// The prefix of the groups that Acta itself gives a person. A provider's group with this prefix is ignored.
pub const OWN_GROUPS: &str = "(acta) ";
/// The group of a person whose provider has left out their groups, because they are in too many.
pub const TOO_MANY_GROUPS: &str = "(acta) too many groups";

/// The group whose only member has this verified e-mail address.
pub fn group_of_address(address: &str) -> String {
    format!("{OWN_GROUPS}{}", address.to_ascii_lowercase())
}

/// Someone whom an identity provider has vouched for.
#[derive(Debug)]
pub struct Person {
    /// It contains `@`, which the name of a token cannot.
    pub name: String,
    /// The provider's permanent id for them.
    pub subject: String,
    pub groups: Vec<String>,
}

/// A session. It keeps groups instead of grants, so that a change of the configuration applies to it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SignedIn {
    pub person: Label,
    pub groups: Vec<String>,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
}

/// Who may sign in, with which grants, and for how long.
#[derive(Debug)]
pub struct SessionPolicy {
    groups: BTreeMap<String, Vec<Grant>>,
    length: Span,
}

impl SessionPolicy {
    pub fn new(groups: &BTreeMap<String, Vec<String>>, length: Span) -> Result<Self> {
        if length.as_millis() == 0 {
            return Err(Error::invalid("session_length", "0s", "must be greater than zero"));
        }
        let grant = |text: &String| match text.parse()? {
            Grant { right: Right::Follow, .. } => Err(Error::invalid("grant", text, "is only for tokens; use read")),
            grant => Ok(grant),
        };
        let group = |(name, grants): (&String, &Vec<String>)| {
            Ok((name.clone(), grants.iter().map(grant).collect::<Result<_>>()?))
        };
        Ok(Self { groups: groups.iter().map(group).collect::<Result<_>>()?, length })
    }

    fn grants(&self, groups: &[String]) -> impl Iterator<Item = &Grant> {
        groups.iter().filter_map(|group| self.groups.get(group)).flatten()
    }

    /// Begins a session and returns its secret, unless no group of the person may read.
    pub async fn begin(&self, ledger: &Ledger, Person { name, subject, mut groups }: Person) -> Result<String> {
        // The holder of a claim is written `CALLER/ROBOT`.
        let person = Label::new("person", &name.replace('/', "%2F"))?;
        if !self.grants(&groups).any(|grant| grant.right.includes(Right::Read)) {
            tracing::warn!(%person, ?groups, "refused a sign-in, because [sign_in] lets none of these groups read");
            return Err(Error::forbidden(if groups.iter().any(|group| group == TOO_MANY_GROUPS) {
                format!(
                    "the identity provider has sent no groups for {person}, who is in too many (group overage); ask its \
                     administrator to send only the groups that are assigned to this application"
                )
            } else {
                format!("the account {person} is in no group that may use this server; ask its operator for access")
            }));
        }
        groups.retain(|group| self.groups.contains_key(group));
        let (ledger, now) = (ledger.acting_as(person.as_str(), None)?, ledger.clock().now());
        let session = SignedIn { person, groups, created_at: now, expires_at: now.plus_ms(self.length.as_millis()) };
        let secret = format!("{SECRET_PREFIX}{}", random_hex::<32>()?);
        SESSIONS.put(&ledger, &sha256(&secret), None, &session, session.expires_at).await?;
        ledger.audit(format!("sign in as the subject {subject:?} with the groups {}", session.groups.join(", "))).await;
        Ok(secret)
    }

    /// The rights of a session, in the form of a token, unless it has ended or has lost all its grants.
    pub async fn token(&self, ledger: &Ledger, secret: &str) -> Result<Option<Token>> {
        let Some(stored) = SESSIONS.get(ledger, &sha256(secret)).await? else { return Ok(None) };
        let SignedIn { person, groups, created_at, .. } = stored.value;
        let grants: Vec<_> = self.grants(&groups).cloned().collect();
        let (name, roles, queues) = (Name::trusted(person.as_str()), Vec::new(), Vec::new());
        Ok((!grants.is_empty()).then_some(Token { name, roles, queues, created_at, grants, expires_at: None }))
    }
}

/// The sessions, oldest first.
pub async fn list(ledger: &Ledger) -> Result<Vec<SignedIn>> {
    let mut sessions = SESSIONS.values(ledger).await?;
    sessions.sort_by_key(|session| session.created_at);
    Ok(sessions)
}

pub async fn sign_out(ledger: &Ledger, secret: &str) -> Result<()> {
    if let Some(stored) = SESSIONS.get(ledger, &sha256(secret)).await?
        && SESSIONS.remove(ledger, &stored.key, stored.version).await?
    {
        ledger.acting_as(stored.value.person.as_str(), None)?.audit("sign out".into()).await;
    }
    Ok(())
}

/// Ends the sessions of one person, or of everyone, and returns their number.
pub async fn end(ledger: &Ledger, person: Option<&str>) -> Result<u64> {
    let mut ended = 0;
    for stored in SESSIONS.all(ledger, "").await? {
        if person.is_none_or(|person| person.eq_ignore_ascii_case(stored.value.person.as_str())) {
            ended += u64::from(SESSIONS.remove(ledger, &stored.key, stored.version).await?);
        }
    }
    if let (0, Some(person)) = (ended, person) {
        return Err(Error::not_found("session of", person));
    }
    ledger.audit(format!("end the sessions of {}", person.unwrap_or("everyone"))).await;
    Ok(ended)
}
