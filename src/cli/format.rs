//! How every command writes sizes, durations, counts and tables.

use bytesize::ByteSize;
pub(crate) use weir_protocol::time::format_duration as duration;

/// A size in decimal units, as the console shows it.
pub(crate) fn size(bytes: u64) -> String {
    ByteSize(bytes).display().si().to_string()
}

/// A number with its noun, whose plural must end in a plain `s`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Left-aligned columns under a heading, each as wide as its longest cell.
pub(crate) fn table<const N: usize>(heading: [&str; N], rows: &[[String; N]]) -> String {
    Table::new(heading).lines(rows).join("\n")
}

/// A table whose rows arrive in pages. A later page may widen a column.
pub(crate) struct Table<'a, const N: usize> {
    /// `None` once it is written.
    heading: Option<[&'a str; N]>,
    widths: [usize; N],
}

impl<'a, const N: usize> Table<'a, N> {
    pub(crate) fn new(heading: [&'a str; N]) -> Self {
        Self {
            heading: Some(heading),
            widths: heading.map(str::len),
        }
    }

    /// The lines of the next page. The first page begins with the heading.
    pub(crate) fn lines(&mut self, rows: &[[String; N]]) -> Vec<String> {
        for row in rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width);
            }
        }
        let widths = self.widths;
        let line = |cells: [&str; N]| {
            let padded = cells.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
            padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        let rows = rows.iter().map(|row| row.each_ref().map(String::as_str));
        let heading = self.heading.take().map(line);
        heading.into_iter().chain(rows.map(line)).collect()
    }
}

/// Quotes the text, if necessary, so that a shell takes it as one argument.
pub(crate) fn shell_quote(text: &str) -> String {
    // It fails only for a NUL, which no argument can have.
    shlex::try_quote(text).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_columns_fit_longest_cell() {
        let rows = [["1", "", "long enough"], ["200", "b", ""]].map(|row| row.map(str::to_owned));
        let expected = "ID   B  THE LAST\n1       long enough\n200  b";
        assert_eq!(table(["ID", "B", "THE LAST"], &rows), expected);
    }

    #[test]
    fn table_later_pages_keep_widths_without_heading() {
        let mut table = Table::new(["A", "B"]);
        assert_eq!(table.lines(&[["long".into(), "1".into()]]), ["A     B", "long  1"]);
        assert_eq!(table.lines(&[["x".into(), "2".into()]]), ["x     2"]);
    }

    #[test]
    fn shell_quote_protects_patterns_and_empty_text() {
        assert_eq!(
            ["a:1", "{a,b}", "[::1]:4436", ""].map(shell_quote),
            ["a:1", "'{a,b}'", "'[::1]:4436'", "''"]
        );
    }

    #[test]
    fn duration_uses_short_units_up_to_days() {
        for text in ["0s", "1s 500ms", "23h 59m", "1d", "6d", "90d 12h", "400d"] {
            assert_eq!(duration(humantime::parse_duration(text).unwrap()), text);
        }
        assert_eq!(duration(std::time::Duration::from_micros(137_900)), "137ms");
    }

    #[test]
    fn size_is_decimal_and_count_pluralizes() {
        assert_eq!([999, 1_500_000].map(size), ["999 B", "1.5 MB"]);
        assert_eq!([0, 1].map(|number| count(number, "node")), ["0 nodes", "1 node"]);
    }
}
