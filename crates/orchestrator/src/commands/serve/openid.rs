//! The client of an identity provider. It reads the provider's settings and keys at each sign-in, so the server starts
//! while the provider is down, and rotated keys work at once.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use acta::internal::sessions::{OWN_GROUPS, Person, SessionPolicy, TOO_MANY_GROUPS, group_of_address};
use acta_core::Span;
use acta_server::sign_in::{Attempt, IdentityProvider, RETURN_PATH, SignIn};
use anyhow::{Context as _, Result, ensure};
use axum::http::Uri;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AdditionalClaims, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, Scope, SyncHttpClient, TokenResponse as _, UserInfoClaims,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::recipient::variable;
use crate::exit::{CliError, Exit};
use crate::settings::{SignInSettings, with_home};

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_ANSWER_BYTES: usize = 10 << 20;
const SESSION_LENGTH: Span = Span::of(Duration::from_hours(8));

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;
type IdToken =
    openidconnect::IdToken<OtherClaims, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm>;

#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims {
    #[serde(flatten)]
    all: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

struct Provider {
    issuer: IssuerUrl,
    id: ClientId,
    secret: Option<ClientSecret>,
    return_url: RedirectUrl,
    scopes: Option<Vec<String>>,
    groups_claim: String,
    /// The groups of the addresses that have grants.
    addresses: Vec<String>,
    ca_file: Option<PathBuf>,
}

pub(super) fn sign_in(settings: &SignInSettings) -> Result<SignIn> {
    checked(settings.clone()).map_err(|error| CliError::new(Exit::Usage, format!("[sign_in]: {error:#}")).into())
}

fn checked(settings: SignInSettings) -> Result<SignIn> {
    for (name, url) in [("issuer", &settings.issuer), ("server_url", &settings.server_url)] {
        let is_valid = !url.contains(['?', '#', '@']) && url.parse().is_ok_and(|url| is_private(&url));
        ensure!(is_valid, "{name} must be like https://HOST/PATH; only localhost may use http");
    }
    let (mut groups, mut addresses) = (settings.groups, Vec::new());
    for (address, grants) in settings.addresses {
        let is_address = address.split_once('@').is_some_and(|(user, _)| !user.is_empty() && user != "*");
        ensure!(is_address, "{address:?} in [sign_in.addresses] is not one address like \"anna@example.com\"");
        addresses.push(group_of_address(&address));
        groups.entry(group_of_address(&address)).or_default().extend(grants);
    }
    ensure!(!groups.is_empty(), "nobody could sign in; add a line like ops = [\"operate\"] to [sign_in.groups]");
    let policy = SessionPolicy::new(&groups, settings.session_length.unwrap_or(SESSION_LENGTH))?;
    let secret = settings.client_secret_env.map(|name| variable(&name, "client_secret_env")).transpose();
    let (url, ca_file) = (settings.server_url.trim_end_matches('/'), settings.ca_file.as_deref().map(with_home));
    ca_file.as_deref().map(crate::http::read_certificates).transpose()?;
    let provider = Provider {
        issuer: IssuerUrl::new(settings.issuer)?,
        id: ClientId::new(settings.client_id),
        secret: secret.map_err(anyhow::Error::msg)?.map(ClientSecret::new),
        return_url: RedirectUrl::new(format!("{url}{RETURN_PATH}"))?,
        scopes: settings.scopes,
        groups_claim: settings.groups_claim.unwrap_or_else(|| "groups".into()),
        addresses,
        ca_file,
    };
    tracing::info!(redirect_uri = provider.return_url.as_str(), "people sign in at {}", provider.issuer.as_str());
    Ok(SignIn::new(Arc::new(provider), policy, url.into()))
}

/// Whether nobody on the network can read or change a request to this URL.
fn is_private(url: &Uri) -> bool {
    url.scheme_str() == Some("https") || (url.scheme_str() == Some("http") && crate::http::is_local(url))
}

impl SyncHttpClient for Provider {
    type Error = std::io::Error;

    fn call(&self, request: HttpRequest) -> std::io::Result<HttpResponse> {
        let send = async {
            ensure!(is_private(request.uri()), "{} does not use https", request.uri());
            let client = crate::http::client(request.uri(), self.ca_file.as_deref())?;
            let response = client.execute(request.try_into()?).await?;
            let mut answer = HttpResponse::default();
            (*answer.status_mut(), *answer.headers_mut()) = (response.status(), response.headers().clone());
            *answer.body_mut() = crate::http::body(response, MAX_ANSWER_BYTES).await?;
            Ok(answer)
        };
        // The server calls its provider on a thread that may block.
        let answer = tokio::runtime::Handle::current().block_on(async { tokio::time::timeout(TIMEOUT, send).await });
        answer?.map_err(std::io::Error::other)
    }
}

impl Provider {
    fn discover(&self) -> Result<CoreProviderMetadata> {
        CoreProviderMetadata::discover(&self.issuer, self).context("cannot read the provider's settings")
    }

    fn client(&self, metadata: CoreProviderMetadata) -> Client {
        let methods = metadata.token_endpoint_auth_methods_supported();
        let has_basic = methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        CoreClient::from_provider_metadata(metadata, self.id.clone(), self.secret.clone())
            .set_redirect_uri(self.return_url.clone())
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
    }

    /// Some providers need the scope `groups`, and others refuse it.
    fn scopes(&self, metadata: &CoreProviderMetadata) -> Vec<Scope> {
        let offered = metadata.scopes_supported().into_iter().flatten().map(|scope| scope.as_str());
        let usual = || {
            ["email", "profile"].into_iter().chain(offered.filter(|scope| *scope == "groups")).map(Into::into).collect()
        };
        self.scopes
            .clone()
            .unwrap_or_else(usual)
            .into_iter()
            .filter(|scope| scope != "openid")
            .map(Scope::new)
            .collect()
    }

    fn person(&self, attempt: &Attempt, code: &str) -> Result<Person> {
        let client = self.client(self.discover()?);
        let request = client.exchange_code(AuthorizationCode::new(code.into()))?;
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(attempt.verifier.clone()));
        let tokens = request.request(self).context("cannot redeem the code")?;
        let token: IdToken = tokens.id_token().context("the provider sent no ID token")?.to_string().parse()?;
        let verifier = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims =
            token.claims(&verifier, &Nonce::new(attempt.nonce.clone())).context("the ID token is not valid")?;
        let is_only_ours = claims.audiences().iter().all(|audience| **audience == *self.id);
        ensure!(
            is_only_ours || claims.authorized_party() == Some(&self.id),
            "the ID token has several audiences, and its `azp` is not this client"
        );
        let (subject, claims) = (claims.subject(), serde_json::to_value(claims)?);
        let (mut name, mut groups, mut address) = (name_in(&claims), self.groups_in(&claims), address_in(&claims));
        let needs_address = address.is_none() && !self.addresses.is_empty();
        let has_too_many_groups =
            claims["_claim_names"].get(&self.groups_claim).is_some() || claims["hasgroups"] == true;
        // A provider may keep the claims of the scopes out of the ID token.
        if (name.is_none() || groups.is_none() || needs_address)
            && let Ok(request) = client.user_info(tokens.access_token().clone(), Some(subject.clone()))
        {
            let is_granted = address.as_ref().is_some_and(|address| self.addresses.contains(address));
            let claims: Result<UserInfoClaims<OtherClaims, CoreGenderClaim>, _> = request.request(self);
            match claims.context("cannot read the user's claims") {
                Ok(claims) => {
                    let claims = serde_json::to_value(claims)?;
                    (name, groups) = (name.or(name_in(&claims)), groups.or(self.groups_in(&claims)));
                    address = address.or(address_in(&claims));
                }
                Err(error) if groups.is_some() || is_granted || has_too_many_groups => {
                    tracing::warn!(error = format!("{error:#}"), "a sign-in has only the claims of its ID token");
                }
                Err(error) => return Err(error),
            }
        }
        let mut groups = groups.unwrap_or_else(|| Vec::from_iter(has_too_many_groups.then(|| TOO_MANY_GROUPS.into())));
        groups.extend(address);
        let mut name = name.unwrap_or_else(|| subject.to_string());
        if !name.contains('@') {
            name = format!("{name}@{}", self.issuer.url().host_str().unwrap_or_default());
        }
        Ok(Person { name, subject: subject.to_string(), groups })
    }

    fn groups_in(&self, claims: &Value) -> Option<Vec<String>> {
        let claim = claims.get(&self.groups_claim).or(claims.pointer(&self.groups_claim))?;
        if self.groups_claim.trim_start_matches('/') == "email" && address_in(claims).is_none() {
            return None;
        }
        let groups =
            claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice).iter().filter_map(Value::as_str);
        Some(groups.filter(|group| !group.starts_with(OWN_GROUPS)).map(Into::into).collect())
    }
}

/// The group of the person's address, if the provider says that it has verified it.
fn address_in(claims: &Value) -> Option<String> {
    claims["email"]
        .as_str()
        .filter(|address| claims["email_verified"] == true && address.contains('@'))
        .map(group_of_address)
}

/// An address that is not verified may be someone else's, also where it is repeated as the user name.
fn name_in(claims: &Value) -> Option<String> {
    let is_verified = claims["email_verified"] != false;
    let mut names = ["email", "preferred_username"].into_iter().filter_map(|claim| claims[claim].as_str());
    names.find(|name| !name.trim().is_empty() && (is_verified || !name.contains('@'))).map(Into::into)
}

impl IdentityProvider for Provider {
    fn address(&self, attempt: &Attempt, asks_again: bool) -> Result<String, String> {
        let metadata = self.discover().map_err(|error| format!("{error:#}"))?;
        let (Attempt { state, nonce, verifier, .. }, scopes) = (attempt.clone(), self.scopes(&metadata));
        let (mut url, ..) = self
            .client(metadata)
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || CsrfToken::new(state), || Nonce::new(nonce))
            .add_scopes(scopes)
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&PkceCodeVerifier::new(verifier)))
            .url();
        if asks_again {
            url.query_pairs_mut().append_pair("prompt", "login");
        }
        Ok(url.into())
    }

    fn identify(&self, attempt: &Attempt, code: &str) -> Result<Person, String> {
        self.person(attempt, code).map_err(|error| format!("{error:#}"))
    }
}
