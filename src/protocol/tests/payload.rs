use bytes::Bytes;
use proptest::prelude::*;
use weir_protocol::Payload;

proptest! {
    #[test]
    fn single_message_is_unchanged(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let payload = Payload::single(bytes.clone().into()).unwrap();
        prop_assert_eq!(payload.bytes(), &bytes);
        prop_assert_eq!(payload.stored_bytes(), bytes.len() as u64);
        prop_assert_eq!(payload.is_empty(), bytes.is_empty());
        let lengths: Vec<u32> = if bytes.is_empty() { vec![] } else { vec![bytes.len() as u32] };
        prop_assert_eq!(payload.lengths().to_vec(), lengths);
    }

    #[test]
    fn from_parts_requires_matching_lengths(lengths in prop::collection::vec(0..5_u32, 0..6), bytes in 0..20_usize) {
        let sum = lengths.iter().sum::<u32>() as usize;
        let payload = Payload::from_parts(Bytes::from(vec![7; bytes]), lengths.iter().copied().collect());
        prop_assert_eq!(payload.is_some(), sum == bytes && !lengths.contains(&0));
        if let Some(payload) = payload {
            prop_assert_eq!(payload.lengths().to_vec(), lengths);
            prop_assert_eq!(payload.stored_bytes(), bytes as u64);
        }
    }
}

#[test]
fn from_parts_refuses_overflowing_lengths() {
    assert!(Payload::from_parts(Bytes::from_static(b"abc"), [u32::MAX, 4].into_iter().collect()).is_none());
}

#[test]
fn empty_bytes_give_empty_payload() {
    assert_eq!(Payload::single(Bytes::new()), Some(Payload::empty()));
    assert!(Payload::empty().is_empty());
}
