use bytes::Bytes;
use proptest::prelude::*;
use weir_protocol::Lengths;

/// Of one byte to five.
fn lengths() -> impl Strategy<Value = Vec<u32>> {
    prop::collection::vec(
        (any::<u32>(), 0..32_u32).prop_map(|(length, shift)| length >> shift),
        0..20,
    )
}

proptest! {
    #[test]
    fn lengths_round_trip(lengths in lengths()) {
        let packed: Lengths = lengths.iter().copied().collect();
        prop_assert_eq!(packed.to_vec(), lengths.clone());
        prop_assert_eq!((packed.len(), packed.is_empty()), (lengths.len(), lengths.is_empty()));
        prop_assert_eq!(Lengths::from_packed(packed.packed().clone()), Some(packed));
    }

    #[test]
    fn arbitrary_bytes_decode_or_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
        if let Some(lengths) = Lengths::from_packed(bytes.into()) {
            prop_assert_eq!(lengths.iter().count(), lengths.len());
        }
    }
}

#[test]
fn truncated_or_oversized_length_is_refused() {
    for packed in [
        &[0x80][..],
        &[1, 0xff],
        &[0xff, 0xff, 0xff, 0xff, 0x1f],
        &[0x80, 0x80, 0x80, 0x80, 0x80, 0],
    ] {
        assert_eq!(Lengths::from_packed(Bytes::from_static(packed)), None, "{packed:?}");
    }
}
