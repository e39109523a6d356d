//! What nodes say to each other and write into their logs, as older programs know it.

use bytes::Bytes;
use prost::Message as _;
use weir_proto::entry;
use weir_protocol::Lengths;

/// Lengths as older programs write and read them.
#[derive(Clone, PartialEq, prost::Message)]
struct OneByOne {
    #[prost(bytes = "bytes", tag = "1")]
    data: Bytes,
    #[prost(uint32, repeated, tag = "2")]
    lengths: Vec<u32>,
}

#[test]
fn packed_lengths_match_older_encoding() {
    for lengths in [vec![], vec![1], vec![127, 128, 1, 16_383, 16_384, 2_097_152, u32::MAX]] {
        let data = Bytes::from_static(b"data");
        let packed = lengths.iter().copied().collect::<Lengths>();
        let ours = entry::Payload {
            data: data.clone(),
            lengths: packed.packed().clone(),
        };
        let theirs = OneByOne { data, lengths };
        assert_eq!(ours.encode_to_vec(), theirs.encode_to_vec());
        let read = entry::Payload::decode(Bytes::from(theirs.encode_to_vec())).unwrap();
        assert_eq!(Lengths::from_packed(read.lengths).unwrap().to_vec(), theirs.lengths);
    }
}
