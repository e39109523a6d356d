//! Decodes a chunked body (RFC 9112, section 7.1) incrementally.

/// The decoder's state.
#[derive(Debug, Default)]
pub(super) struct Chunked {
    state: State,
    /// The size being read, or how much of the chunk is left.
    left: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    /// Expects the first digit of a size.
    #[default]
    FirstDigit,
    Digits,
    /// The rest of the line after a size.
    Extension,
    Data,
    /// The line break after a chunk.
    DataEnd,
    /// The beginning of a line in the trailer; an empty line ends the body.
    TrailerStart,
    Trailer,
    Complete,
}

/// The body is not chunked correctly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Malformed;

impl Chunked {
    /// Whether the body has ended.
    pub(super) fn is_complete(&self) -> bool {
        self.state == State::Complete
    }

    /// Decodes `bytes` and passes the data to `on_data`. Returns how many of the bytes belong to the body.
    pub(super) fn read(&mut self, bytes: &[u8], mut on_data: impl FnMut(&[u8])) -> Result<usize, Malformed> {
        let mut at = 0;
        while at < bytes.len() && self.state != State::Complete {
            if self.state == State::Data {
                let available = bytes.len() - at;
                let piece = usize::try_from(self.left).map_or(available, |left| left.min(available));
                on_data(&bytes[at..at + piece]);
                at += piece;
                self.left -= piece as u64;
                if self.left == 0 {
                    self.state = State::DataEnd;
                }
            } else {
                self.step(bytes[at])?;
                at += 1;
            }
        }
        Ok(at)
    }

    fn step(&mut self, byte: u8) -> Result<(), Malformed> {
        let digit = char::from(byte).to_digit(16);
        let next = match (&self.state, byte, digit) {
            (State::FirstDigit | State::Digits, _, Some(digit)) => {
                let size = self.left.checked_mul(16).ok_or(Malformed)?;
                self.left = size + u64::from(digit);
                State::Digits
            }
            (State::Digits | State::Extension, b'\n', _) if self.left > 0 => State::Data,
            (State::Digits | State::Extension, b'\n', _) => State::TrailerStart,
            (State::Digits, b'\r' | b';' | b' ', _) | (State::Extension, _, _) => State::Extension,
            (State::DataEnd, b'\r', _) => State::DataEnd,
            (State::DataEnd, b'\n', _) => State::FirstDigit,
            (State::TrailerStart, b'\r', _) => State::TrailerStart,
            (State::TrailerStart, b'\n', _) => State::Complete,
            (State::Trailer, b'\n', _) => State::TrailerStart,
            (State::TrailerStart | State::Trailer, _, _) => State::Trailer,
            _ => return Err(Malformed),
        };
        self.state = next;
        Ok(())
    }
}
