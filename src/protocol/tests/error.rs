use proptest::prelude::*;
use weir_protocol::reason::FaultReason;
use weir_protocol::{AppendFailure, CreateFailure, DeleteFailure, HeadFailure, ReadFailure, StreamFault, TrimFailure};

fn faults() -> impl Strategy<Value = StreamFault> {
    prop_oneof![
        prop::sample::select(FaultReason::ALL).prop_map(StreamFault::Unavailable),
        Just(StreamFault::Overloaded),
        Just(StreamFault::OutcomeUnknown),
        Just(StreamFault::StorageFull),
        "\\PC{0,20}".prop_map(StreamFault::Storage),
    ]
}

proptest! {
    /// An error that every operation can return has the same text in each.
    #[test]
    fn fault_has_same_text_in_every_error(fault in faults()) {
        let texts = [
            CreateFailure::from(fault.clone()).to_string(),
            AppendFailure::from(fault.clone()).to_string(),
            DeleteFailure::from(fault.clone()).to_string(),
            HeadFailure::from(fault.clone()).to_string(),
            ReadFailure::from(fault.clone()).to_string(),
            TrimFailure::from(fault.clone()).to_string(),
        ];
        prop_assert!(texts.iter().all(|text| *text == fault.to_string()), "{:?}", texts);
    }

    #[test]
    fn sequence_gap_names_both_numbers(expected in any::<u64>(), received in any::<u64>()) {
        let text = AppendFailure::SequenceGap { expected, received }.to_string();
        prop_assert_eq!(text, format!("expected Producer-Seq {expected}, received {received}"));
    }
}
