//! Request ids. They correlate log lines, and are no secret: a client may choose its own.

use std::cell::RefCell;
use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};

pub(super) const HEADER: HeaderName = HeaderName::from_static("x-request-id");

/// The length of a generated id.
const ID_BYTES: usize = 16;

/// The longest id that is accepted from a client.
const MAX_ID_BYTES: usize = 128;

thread_local! {
    /// Ids are slices of a shared block, so that a request allocates nothing for its own.
    static UNUSED: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// The request's own id if it is safe to log, or else a new one.
pub(super) fn of(request: &HeaderMap) -> HeaderValue {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:/+=@".contains(byte);
    match request.get(HEADER) {
        Some(id) if (1..=MAX_ID_BYTES).contains(&id.len()) && id.as_bytes().iter().all(is_plain) => id.clone(),
        _ => generate(),
    }
}

fn generate() -> HeaderValue {
    let id = UNUSED.with_borrow_mut(|unused| {
        if unused.is_empty() {
            *unused = block();
        }
        unused.split_to(ID_BYTES)
    });
    // Hexadecimal digits are always valid.
    HeaderValue::from_maybe_shared(id).unwrap_or_else(|_| HeaderValue::from_static("-"))
}

/// 256 ids with a common random beginning.
fn block() -> Bytes {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut block = format!("{:016x}", RandomState::new().hash_one(()))
        .repeat(256)
        .into_bytes();
    for (number, id) in block.chunks_mut(ID_BYTES).enumerate() {
        id[ID_BYTES - 2..].copy_from_slice(&[DIGITS[number / 16], DIGITS[number % 16]]);
    }
    block.into()
}
