//! Finds the messages in JSON input.
//!
//! The input is a sequence of values, such as JSON Lines. Each value is a message, in the format that `weir stream read`
//! prints. An array is a document if it is the whole input and has several lines, or is an argument. Its elements are then
//! the messages, as in the body of an HTTP append.

use std::collections::VecDeque;

use serde_json::Deserializer;
use serde_json::value::RawValue;
use weir_server::text;

use crate::client::split::SplitError;

/// Finds messages in an input that arrives in parts.
#[derive(Debug)]
pub(super) struct Values {
    piece_bytes: usize,
    arrays: Arrays,
    /// How many values were found.
    count: u64,
    /// Whether the first value was an array, and whether its elements are the messages.
    first_array: Option<bool>,
    /// Position in the input: complete lines, and characters after the last line break.
    lines: usize,
    column: usize,
}

/// Which arrays are split into one message per element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrays {
    /// An array that is the whole input and has several lines. `weir stream read` prints a message as a line, so one line is
    /// a single message, whether or not a line break follows.
    Documents,
    /// An array that is the whole input.
    Alone,
    /// Every array.
    All,
}

/// Bodies for appends, and how many bytes of the input they use. Both are empty while no value is complete.
pub(super) type Cut = (VecDeque<Vec<u8>>, usize);

impl Values {
    pub(super) fn new(piece_bytes: usize, arrays: Arrays) -> Self {
        Self {
            piece_bytes,
            arrays,
            count: 0,
            first_array: None,
            lines: 0,
            column: 0,
        }
    }

    /// If the input was one array: whether its elements are the messages. The user may have meant the opposite.
    pub(super) fn was_one_array(&self) -> Option<bool> {
        if self.count == 1 { self.first_array } else { None }
    }

    /// Takes values from the beginning of `input`, up to about one append. `input` begins after the values taken before. An
    /// error among the input's first values discards them all. A later error keeps the values before it, as a pipe cannot
    /// deliver them again.
    pub(super) fn cut(&mut self, input: &[u8], ended: bool) -> Result<Cut, SplitError> {
        let mark = self.mark_bytes(input, ended)?;
        let Some(mark) = mark else {
            return Ok((VecDeque::new(), 0));
        };
        let text = &input[mark..];
        let mut values = Deserializer::from_slice(text).into_iter::<&RawValue>();
        let mut messages = Messages::new(self.piece_bytes);
        let mut end = 0;
        let mut count = self.count;
        while end < self.piece_bytes {
            let value = match values.next() {
                Some(Ok(value)) => value.get(),
                Some(Err(error)) if error.is_eof() && !ended => break,
                Some(Err(_)) if self.count > 0 && end > 0 => break,
                Some(Err(error)) => return Err(self.invalid(text, &error)),
                None => {
                    end = text.len();
                    break;
                }
            };
            let next = values.byte_offset();
            let rest = &text[next..];
            // A number at the end of the buffer may continue after it.
            if !ended && rest.is_empty() && value.ends_with(|last: char| !matches!(last, '}' | ']' | '"')) {
                break;
            }
            let before = &text[end..next - value.len()];
            if end > 0 && before.contains(&b'\t') && !before.contains(&b'\n') {
                let (line, column) = self.position(&text[..next - value.len()]);
                return Err(SplitError::Tabs { line, column });
            }
            let is_array = value.starts_with('[');
            let is_document = if is_array && count == 0 {
                match self.is_document(value, rest, ended) {
                    Some(is_document) => is_document,
                    None => break,
                }
            } else {
                false
            };
            let is_split = is_array && (is_document || self.arrays == Arrays::All);
            if is_split {
                messages
                    .add_elements(value)
                    .map_err(|error| self.invalid(text, &error))?;
            } else {
                messages.push(value);
            }
            if is_array && count == 0 {
                self.first_array = Some(is_split);
            }
            count += 1;
            end = next;
        }
        if end == 0 {
            return Ok((VecDeque::new(), 0));
        }
        // Also takes white space after the last value. If it stayed in the buffer, this piece would not be known as the
        // last one.
        end += text[end..].iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        let (line, column) = self.position(&text[..end]);
        self.lines = line - 1;
        self.column = column - 1;
        self.count = count;
        Ok((messages.finish(), mark + end))
    }

    /// Length of the byte order mark; `None` while there are too few bytes to decide.
    fn mark_bytes(&self, input: &[u8], ended: bool) -> Result<Option<usize>, SplitError> {
        const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
        match self.count {
            0 if !ended && input.len() < BYTE_ORDER_MARK.len() && BYTE_ORDER_MARK.starts_with(input) => Ok(None),
            0 => text::mark_bytes(input).map(Some).map_err(SplitError::Encoding),
            _ => Ok(Some(0)),
        }
    }

    /// Whether an array at the beginning is a document. `None` while there is too little input to decide.
    fn is_document(&self, array: &str, rest: &[u8], ended: bool) -> Option<bool> {
        let is_line = self.arrays == Arrays::Documents && !array.contains('\n');
        if is_line || !rest.trim_ascii().is_empty() {
            Some(false)
        } else {
            ended.then_some(true)
        }
    }

    /// The line and column after `taken` in the whole input, counted from 1.
    fn position(&self, taken: &[u8]) -> (usize, usize) {
        let breaks = taken.iter().filter(|byte| **byte == b'\n').count();
        let last = taken.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let before = if breaks == 0 { self.column } else { 0 };
        (self.lines + breaks + 1, before + last.len() + 1)
    }

    /// Converts the parser's error. Its position counts from the beginning of the buffer.
    fn invalid(&self, text: &[u8], error: &serde_json::Error) -> SplitError {
        let line = self.lines + error.line();
        let columns_before = if error.line() == 1 { self.column } else { 0 };
        let column = columns_before + error.column();
        if let Err(encoding) = str::from_utf8(text)
            && encoding.error_len().is_some()
        {
            let invalid_at = self.position(&text[..encoding.valid_up_to()]);
            if invalid_at <= (line, column) {
                let (line, column) = invalid_at;
                return SplitError::NotUtf8 { line, column };
            }
        }
        let text = error.to_string();
        let what = text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what);
        SplitError::Json {
            what: what.to_owned(),
            line,
            column,
        }
    }
}

/// Packs JSON messages into arrays of limited size.
struct Messages {
    piece_bytes: usize,
    open: Vec<u8>,
    done: VecDeque<Vec<u8>>,
}

impl Messages {
    fn new(piece_bytes: usize) -> Self {
        Self {
            piece_bytes,
            open: Vec::new(),
            done: VecDeque::new(),
        }
    }

    fn add_elements(&mut self, array: &str) -> Result<(), serde_json::Error> {
        let elements: Vec<&RawValue> = serde_json::from_str(array)?;
        for element in elements {
            self.push(element.get());
        }
        Ok(())
    }

    fn push(&mut self, message: &str) {
        if !self.open.is_empty() && self.open.len() + message.len() + 2 > self.piece_bytes {
            self.close();
        }
        self.open.push(if self.open.is_empty() { b'[' } else { b',' });
        self.open.extend_from_slice(message.as_bytes());
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.open.push(b']');
            self.done.push_back(std::mem::take(&mut self.open));
        }
    }

    fn finish(mut self) -> VecDeque<Vec<u8>> {
        self.close();
        self.done
    }
}
