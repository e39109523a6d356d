//! The encodings in which providers publish keys.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;

/// Decodes base64 of either alphabet, with or without padding and line breaks.
pub(crate) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let symbols = text.trim_end().trim_end_matches('=').bytes();
    let symbols = symbols
        .filter(|byte| !byte.is_ascii_whitespace())
        .map(|byte| match byte {
            b'+' => b'-',
            b'/' => b'_',
            byte => byte,
        });
    BASE64.decode(symbols.collect::<Vec<u8>>()).ok()
}

/// Whether a supposed secret is a public key, a certificate, or the URL of one: as PEM, DER, JWK or OpenSSH, or any of these
/// in base64. Everybody who knows it could log in (RFC 8725 section 2.1).
#[must_use]
pub fn is_public_key(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim().trim_matches(['"', '\'']);
    let is_pem = (text.contains("-----BEGIN ") || text.contains("---- BEGIN ")) && !text.contains("PRIVATE KEY");
    let is_jwk = text.contains("\"kty\"") && !text.contains("\"k\"") && !text.contains("\"d\"");
    let prefixes = ["ssh-rsa ", "ssh-ed25519 ", "ecdsa-sha2-", "https://", "http://"];
    let is_ssh_key_or_url = prefixes.iter().any(|prefix| text.starts_with(prefix));
    if is_pem || is_jwk || is_ssh_key_or_url || is_public_der(bytes) {
        return true;
    }
    decode_base64(text).is_some_and(|decoded| !decoded.is_empty() && is_public_key(&decoded))
}

/// Whether the bytes are one SEQUENCE that begins with an algorithm (SPKI), a long SEQUENCE (a certificate) or a long INTEGER
/// (PKCS #1). Private keys begin with a short version number instead.
fn is_public_der(bytes: &[u8]) -> bool {
    let (length, content) = match bytes {
        [0x30, 0x82, high, low, content @ ..] => (u16::from_be_bytes([*high, *low]), content),
        [0x30, 0x81, length, content @ ..] | [0x30, length, content @ ..] => (u16::from(*length), content),
        _ => return false,
    };
    content.len() == usize::from(length) && matches!(content, [0x30, _, 0x06, ..] | [0x30 | 0x02, 0x81 | 0x82, ..])
}
