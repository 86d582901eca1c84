//! One key: AES-256-GCM, with a nonce that is derived from the value.
//!
//! Equal values in one scope get equal envelopes, so the ledger still recognises duplicates and repeats by their digests.

use acta_core::Json;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hkdf, hmac};

const KEY_BYTES: usize = 32;
/// The key of the cipher, the key of the nonces, and the id.
const DERIVED_BYTES: usize = 2 * KEY_BYTES + 8;

struct Derived;

impl hkdf::KeyType for Derived {
    fn len(&self) -> usize {
        DERIVED_BYTES
    }
}

pub(super) struct Key {
    /// `VERSION.ID`. The id is derived from the key, so that a wrong key is missing instead of failing jobs as damaged.
    pub(super) header: String,
    cipher: LessSafeKey,
    nonces: hmac::Key,
}

impl Key {
    /// Returns `None` unless the text is 32 bytes in Base64.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let secret = BASE64_STANDARD.decode(text).ok().filter(|secret| secret.len() == KEY_BYTES)?;
        let (extracted, mut derived) = (hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&secret), [0; DERIVED_BYTES]);
        extracted.expand(&[b"acta.encrypted 1"], Derived).ok()?.fill(&mut derived).ok()?;
        let (cipher, rest) = derived.split_at(KEY_BYTES);
        let (nonces, id) = rest.split_at(KEY_BYTES);
        Some(Self {
            header: format!("1.{}", hex::encode(id)),
            cipher: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, cipher).ok()?),
            nonces: hmac::Key::new(hmac::HMAC_SHA256, nonces),
        })
    }

    /// Returns `VERSION.ID.DATA`.
    pub(super) fn seal(&self, scope: &str, plain: &str) -> Option<String> {
        let mut digest = hmac::Context::with_key(&self.nonces);
        for part in [scope, "\0", plain] {
            digest.update(part.as_bytes());
        }
        let mut data = [&digest.sign().as_ref()[..NONCE_LEN], plain.as_bytes()].concat();
        let (nonce, text) = data.split_first_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let tag = self.cipher.seal_in_place_separate_tag(nonce, Aad::from(&self.header), text).ok()?;
        data.extend(tag.as_ref());
        Some(format!("{}.{}", self.header, BASE64_STANDARD.encode(data)))
    }

    /// Returns `None` if the data is damaged.
    pub(super) fn open(&self, data: &str) -> Option<Json> {
        let mut data = BASE64_STANDARD.decode(data).ok()?;
        let (nonce, text) = data.split_first_chunk_mut()?;
        let plain =
            self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&self.header), text).ok()?;
        Json::new(str::from_utf8(plain).ok()?).ok()
    }
}
