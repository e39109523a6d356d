//! Splits input of any length into appends of limited size.
//!
//! Bytes are split anywhere, and JSON between messages. Text is split after a line if possible, and never inside a
//! character: live readers get each append by itself, and half a character is not valid text.

use std::collections::VecDeque;
use std::io;

use thiserror::Error;

use crate::client::http::{is_json, is_text};
use crate::client::json_input::{Arrays, Values};

/// How the input for a content type is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Split {
    /// Anywhere.
    Bytes,
    /// Between lines, or at least between characters.
    Text,
    /// Between values.
    Json,
}

impl Split {
    /// How the input for a stream of this type is split.
    pub(crate) fn of(content_type: &str) -> Self {
        if is_json(content_type) {
            Self::Json
        } else if is_text(content_type) {
            Self::Text
        } else {
            Self::Bytes
        }
    }
}

/// Why there is no next piece.
#[derive(Debug, Error)]
pub(crate) enum SplitError {
    /// The input cannot be read.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The input for a JSON stream is not JSON.
    #[error("the input is not valid JSON: {what} at line {line} column {column}")]
    Json {
        /// The error.
        what: String,
        /// The line in the input, counted from 1.
        line: usize,
        /// The column, counted from 1.
        column: usize,
    },
    /// Values separated by tabs are cells of a table, whose rows would be lost.
    #[error("the input is not valid JSON: a tab between two values at line {line} column {column}")]
    Tabs {
        /// The line in the input, counted from 1.
        line: usize,
        /// The column, counted from 1.
        column: usize,
    },
    /// The input for a JSON stream has bytes that UTF-8 does not, as in a Windows code page.
    #[error(
        "the input is not UTF-8 at line {line} column {column}, but JSON must be: convert it first, with iconv \
         for example"
    )]
    NotUtf8 {
        /// The line in the input, counted from 1.
        line: usize,
        /// The byte in that line, counted from 1.
        column: usize,
    },
    /// The input for a JSON stream has another encoding.
    #[error("the input is {0}, but JSON must be UTF-8: convert it first, with iconv for example")]
    Encoding(&'static str),
}

/// The body of one append.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) body: Vec<u8>,
    /// How many bytes of the input are in this piece and the earlier ones.
    pub(crate) read_bytes: u64,
    /// Whether this is known to be the last piece. No piece is marked if only a later read detects the end.
    pub(crate) last: bool,
}

/// How far the input has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Ended,
    /// The rest will not be read, so an incomplete value or character is left out.
    CutOff,
}

/// Splits an input into pieces of about `piece_bytes`. Only a larger JSON value makes a larger piece.
#[derive(Debug)]
pub(crate) struct Pieces {
    split: Split,
    values: Values,
    piece_bytes: usize,
    buffer: Vec<u8>,
    state: State,
    read_bytes: u64,
    /// The buffer's length when it last had no complete piece.
    incomplete_bytes: usize,
    ready: VecDeque<Vec<u8>>,
    encoding_warning: Option<&'static str>,
}

impl Pieces {
    pub(crate) fn new(split: Split, piece_bytes: usize, arrays: Arrays) -> Self {
        let piece_bytes = piece_bytes.max(4);
        Self {
            split,
            values: Values::new(piece_bytes, arrays),
            piece_bytes,
            buffer: Vec::new(),
            state: State::Open,
            read_bytes: 0,
            incomplete_bytes: 0,
            ready: VecDeque::new(),
            encoding_warning: None,
        }
    }

    pub(crate) fn split(&self) -> Split {
        self.split
    }

    /// How many more bytes are worth reading before the next piece is taken: a full piece, and one byte more to detect
    /// whether it is the last one. For a longer value, the buffer doubles.
    pub(crate) fn room(&self) -> usize {
        let wanted = (self.piece_bytes + 1).max(self.incomplete_bytes * 2);
        match self.state {
            State::Open => wanted.saturating_sub(self.buffer.len()),
            State::Ended | State::CutOff => 0,
        }
    }

    pub(crate) fn push(&mut self, input: &[u8]) {
        self.buffer.extend_from_slice(input);
    }

    /// Marks the end of the input.
    pub(crate) fn end(&mut self) {
        self.state = State::Ended;
    }

    /// Gives up the rest of the input.
    pub(crate) fn cut_off(&mut self) {
        self.state = State::CutOff;
    }

    /// Whether no more input will come.
    pub(crate) fn is_finished(&self) -> bool {
        self.state != State::Open
    }

    /// The next piece of what has arrived, however small. `None` if nothing complete is left.
    pub(crate) fn next(&mut self) -> Result<Option<Piece>, SplitError> {
        loop {
            if let Some(body) = self.ready.pop_front() {
                self.incomplete_bytes = 0;
                return Ok(Some(self.piece(body)));
            }
            let end = match self.split {
                Split::Bytes => self.cut_at(self.buffer.len().min(self.piece_bytes)),
                Split::Text => self.cut_at(text_end(&self.buffer, self.piece_bytes, self.state == State::Ended)),
                Split::Json => self.cut_json()?,
            };
            if end == 0 {
                self.incomplete_bytes = self.buffer.len();
                return Ok(None);
            }
            self.buffer.drain(..end);
            self.read_bytes += end as u64;
        }
    }

    /// If the input was one JSON array: whether its elements are the messages.
    pub(crate) fn was_one_array(&self) -> Option<bool> {
        self.values.was_one_array()
    }

    /// Describes what may confuse readers that expect plain UTF-8. The input is stored unchanged, so that copies are exact.
    pub(crate) fn encoding_warning(&self) -> Option<&'static str> {
        self.encoding_warning
    }

    fn piece(&self, body: Vec<u8>) -> Piece {
        Piece {
            body,
            read_bytes: self.read_bytes,
            last: self.state == State::Ended && self.ready.is_empty() && self.buffer.is_empty(),
        }
    }

    /// Makes a piece of the first `end` bytes, and returns `end`.
    fn cut_at(&mut self, end: usize) -> usize {
        let body = &self.buffer[..end];
        if self.split == Split::Text && str::from_utf8(body).is_err() {
            self.encoding_warning = Some("is not UTF-8");
        } else if self.split == Split::Text && self.read_bytes == 0 && body.starts_with(BYTE_ORDER_MARK) {
            self.encoding_warning = Some("begins with a byte order mark");
        }
        if end > 0 {
            self.ready.push_back(body.to_vec());
        }
        end
    }

    /// Makes pieces of the first values, and returns their length.
    fn cut_json(&mut self) -> Result<usize, SplitError> {
        let (mut bodies, mut end) = self.values.cut(&self.buffer, self.state == State::Ended)?;
        // A complete array may only be waiting to learn whether it is the whole input.
        if end == 0 && self.state == State::CutOff && self.buffer.trim_ascii_end().ends_with(b"]") {
            (bodies, end) = self.values.cut(&self.buffer, true).unwrap_or_default();
        }
        self.ready = bodies;
        Ok(end)
    }
}

/// The UTF-8 byte order mark.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The end of a piece of text with at most `limit` bytes: after the last line break, or else after the last complete
/// character. Text that is not UTF-8 is split like bytes.
fn text_end(text: &[u8], limit: usize, ended: bool) -> usize {
    if ended && text.len() <= limit {
        return text.len();
    }
    let prefix = &text[..text.len().min(limit)];
    if text.len() > limit
        && let Some(line) = prefix.iter().rposition(|byte| *byte == b'\n')
    {
        return line + 1;
    }
    match std::str::from_utf8(prefix) {
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        _ => prefix.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pushes the input in portions. With `fill`, takes a piece only when there is no room, and otherwise after each portion.
    fn feed(mut pieces: Pieces, mut input: &[u8], fill: bool, portion: usize) -> (Vec<Piece>, Option<SplitError>) {
        let mut all = Vec::new();
        loop {
            match pieces.room() {
                0 => {}
                _ if input.is_empty() => pieces.end(),
                room => pieces.push(input.split_off(..room.min(portion).min(input.len())).unwrap()),
            }
            if fill && pieces.room() > 0 {
                continue;
            }
            match pieces.next() {
                Ok(Some(piece)) => all.push(piece),
                Ok(None) if pieces.is_finished() => return (all, None),
                Ok(None) => assert!(pieces.room() > 0, "it is stuck"),
                Err(error) => return (all, Some(error)),
            }
        }
    }

    fn pieces(input: &[u8], split: Split, piece_bytes: usize, fill: bool, portion: usize) -> Vec<Piece> {
        let (all, error) = feed(Pieces::new(split, piece_bytes, Arrays::Documents), input, fill, portion);
        assert!(error.is_none(), "{error:?}");
        all
    }

    /// The bodies before the error in JSON input, and its message.
    fn refusal(input: &[u8], piece_bytes: usize) -> (Vec<String>, String) {
        let (all, error) = feed(Pieces::new(Split::Json, piece_bytes, Arrays::Documents), input, true, 4);
        let bodies = all.into_iter().map(|piece| String::from_utf8(piece.body).unwrap());
        (bodies.collect(), error.expect("accepted").to_string())
    }

    /// All pieces that can be taken now, one after the other.
    fn available(pieces: &mut Pieces) -> String {
        let bodies = std::iter::from_fn(|| pieces.next().unwrap()).flat_map(|piece| piece.body);
        String::from_utf8(bodies.collect()).unwrap()
    }

    #[test]
    fn long_value_is_available_with_its_last_byte() {
        let value = format!("\"{}\"", "x".repeat(100_000));
        let (most, last) = value.split_at(value.len() - 1);
        let mut pieces = Pieces::new(Split::Json, 1000, Arrays::Documents);
        pieces.push(most.as_bytes());
        assert_eq!(available(&mut pieces), "");
        pieces.push(format!("{last}\n1\n").as_bytes());
        assert_eq!(available(&mut pieces), format!("[{value}][1]"));
    }

    #[test]
    fn input_that_is_cut_off_keeps_what_is_complete() {
        for (split, input, expected) in [
            (Split::Json, &b"1\n{}\n{\"a\":"[..], "[1,{}]"),
            (Split::Json, b"1\n23", "[1]"),
            (Split::Json, b"1\n[[2]", "[1]"),
            (Split::Json, b"[1,\n2]\n", "[1,2]"),
            (Split::Text, b"a\nb\xc3", "a\nb"),
            (Split::Bytes, b"ab", "ab"),
        ] {
            let mut pieces = Pieces::new(split, 1000, Arrays::Documents);
            pieces.push(input);
            pieces.cut_off();
            assert_eq!(available(&mut pieces), expected);
        }
    }

    fn bodies(input: &[u8], split: Split, piece_bytes: usize, fill: bool, portion: usize) -> Vec<String> {
        let text = |piece: Piece| String::from_utf8(piece.body).unwrap();
        pieces(input, split, piece_bytes, fill, portion)
            .into_iter()
            .map(text)
            .collect()
    }

    #[test]
    fn bytes_split_by_size() {
        assert_eq!(bodies(b"abcdefghij", Split::Bytes, 4, true, 3), ["abcd", "efgh", "ij"]);
        assert_eq!(bodies(b"abcdefgh", Split::Bytes, 4, true, 3), ["abcd", "efgh"]);
        assert!(bodies(b"", Split::Bytes, 4, true, 3).is_empty());
    }

    #[test]
    fn paused_input_is_sent_without_waiting() {
        assert_eq!(bodies(b"abcdefgh", Split::Bytes, 4, false, 3), ["abc", "def", "gh"]);
    }

    #[test]
    fn file_marks_last_piece_and_tracks_position() {
        for (split, input) in [
            (Split::Bytes, &b"0123456789abcdef"[..]),
            (Split::Text, b"01\n3456\n89abcde\n"),
            (Split::Json, b"[1,22]\n333 \"x\"\n{}\n  \n"),
        ] {
            let pieces = pieces(input, split, 8, true, 5);
            let flags: Vec<bool> = pieces.iter().map(|piece| piece.last).collect();
            assert!(flags.len() > 1 && flags[flags.len() - 1] && !flags[..flags.len() - 1].contains(&true));
            assert_eq!(pieces[pieces.len() - 1].read_bytes, input.len() as u64);
            assert!(pieces.is_sorted_by_key(|piece| piece.read_bytes));
        }
    }

    #[test]
    fn text_splits_at_lines_or_character_boundaries() {
        assert_eq!(
            bodies(b"ab\ncd\nefgh\n", Split::Text, 7, true, 2),
            ["ab\ncd\n", "efgh\n"]
        );
        assert_eq!(bodies("ääää".as_bytes(), Split::Text, 5, true, 2), ["ää", "ää"]);
        assert_eq!(bodies("äää".as_bytes(), Split::Text, 64, false, 3), ["ä", "ää"]);
        let broken = [0xff, 0xfe, 0xfd, 0xfc, 0xfb];
        let all: Vec<u8> = pieces(&broken, Split::Text, 4, true, 2)
            .into_iter()
            .flat_map(|piece| piece.body)
            .collect();
        assert_eq!(all, broken);
    }

    #[test]
    fn json_values_including_arrays_are_messages() {
        let input = b"{\"a\": 1}\n[2, [3]] \"four\" [] 5";
        let expected = "[{\"a\": 1},[2, [3]],\"four\",[],5]";
        assert_eq!(bodies(input, Split::Json, 1000, true, 7), [expected]);
        for portion in 1..input.len() {
            let joined: Vec<String> = bodies(input, Split::Json, 1000, false, portion)
                .iter()
                .map(|body| body[1..body.len() - 1].to_owned())
                .collect();
            assert_eq!(format!("[{}]", joined.join(",")), expected, "in portions of {portion}");
        }
    }

    #[test]
    fn lone_array_is_split_unless_single_line() {
        for (input, expected) in [
            ("[1,[2]]", "[[1,[2]]]"),
            ("\n[\n1,\n[2]\n]\n", "[1,[2]]"),
            ("[1,[2]]\n", "[[1,[2]]]"),
            (" [1,[2]] \r\n", "[[1,[2]]]"),
            ("[1,[2]]\n[3]", "[[1,[2]],[3]]"),
            ("[\n1]\n3", "[[\n1],3]"),
            ("\u{feff}[1,[2]]\n\n", "[[1,[2]]]"),
        ] {
            for portion in 1..=input.len() {
                for fill in [true, false] {
                    let bodies = bodies(input.as_bytes(), Split::Json, 1000, fill, portion);
                    let joined: Vec<&str> = bodies.iter().map(|body| &body[1..body.len() - 1]).collect();
                    assert_eq!(
                        format!("[{}]", joined.join(",")),
                        expected,
                        "{input:?} in portions of {portion}"
                    );
                }
            }
        }
        for (input, arrays, expected) in [
            ("[1,[2]]\n[3]\n", Arrays::All, "[1,[2],3]"),
            ("[1,[2]]", Arrays::Alone, "[1,[2]]"),
            ("[1,[2]]\n", Arrays::Alone, "[1,[2]]"),
            ("[1,[2]] [3]", Arrays::Alone, "[[1,[2]],[3]]"),
        ] {
            let (all, _) = feed(Pieces::new(Split::Json, 1000, arrays), input.as_bytes(), true, 99);
            assert_eq!(all[0].body, expected.as_bytes());
        }
    }

    #[test]
    fn large_array_is_split_but_large_value_is_not() {
        assert_eq!(
            bodies(b"[11,22,33,\n44]", Split::Json, 8, true, 64),
            ["[11,22]", "[33,44]"]
        );
        assert_eq!(
            bodies(b"\"0123456789\" 1", Split::Json, 8, true, 64),
            ["[\"0123456789\"]", "[1]"]
        );
    }

    #[test]
    fn invalid_json_rejects_entire_piece_with_position() {
        for (input, expected) in [
            ("1\n2\nnope", "expected ident at line 3 column 2"),
            (
                "{\"n\":1}\n{\"n\":2}\n{\"n\":3,}\n",
                "key must be a string at line 3 column 8",
            ),
            ("{\"a\":", "EOF while parsing a value at line 1 column 5"),
            ("1,Zoe,12.50\n", "expected value at line 1 column 2"),
            (
                "\"id\"\t\"name\"\n\"1\"\t\"Zoe\"\n",
                "a tab between two values at line 1 column 6",
            ),
            ("{\0\"\0", "the input is UTF-16"),
        ] {
            let (bodies, refused) = refusal(input.as_bytes(), 100);
            assert!(bodies.is_empty() && refused.contains(expected), "{input:?}: {refused}");
        }
    }

    #[test]
    fn non_utf8_error_points_at_first_invalid_byte() {
        for (input, expected) in [
            (
                &b"{\"name\":\"Zo\xeb\"}"[..],
                "the input is not UTF-8 at line 1 column 12,",
            ),
            (b"1\n\"\xebric\"\n", "the input is not UTF-8 at line 2 column 2,"),
            (b"Zo\xeb", "the input is not valid JSON"),
        ] {
            let (_, refused) = refusal(input, 100);
            assert!(refused.starts_with(expected), "{refused}");
        }
    }

    #[test]
    fn later_error_keeps_values_before_it_and_counts_from_start_of_input() {
        let (bodies, refused) = refusal(b"11\n22\n33 44\n55 66 oops", 8);
        assert_eq!(bodies.concat().replace("][", ","), "[11,22,33,44,55,66]");
        let (bodies, _) = refusal(b"1111111\n2\nx\n", 8);
        assert_eq!(bodies, ["[1111111]", "[2]"]);
        assert!(refused.ends_with("at line 4 column 7"), "{refused}");
    }
}
