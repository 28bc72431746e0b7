//! Cuts the output of health checks from a stream of JSON: it is as private as a log.

/// What follows this in a string is the check's output. Its first byte occurs only once in it.
const MARKER: &[u8] = b"unhealthy container:";

/// Keeps its state between chunks, which may end anywhere.
#[derive(Default)]
pub(super) struct CheckOutputFilter {
    matched: usize,
    is_escaped: bool,
}

impl CheckOutputFilter {
    pub(super) fn pass(&mut self, chunk: &[u8]) -> Vec<u8> {
        chunk.iter().copied().filter(|byte| self.keeps(*byte)).collect()
    }

    fn keeps(&mut self, byte: u8) -> bool {
        match MARKER.get(self.matched) {
            Some(next) if *next == byte => self.matched += 1,
            Some(_) => self.matched = usize::from(byte == MARKER[0]),
            None if byte == b'"' && !self.is_escaped => self.matched = 0,
            None => self.is_escaped = byte == b'\\' && !self.is_escaped,
        }
        self.matched < MARKER.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_cut_wherever_chunks_end() {
        let text = br#"{"Err":"unhealthy container: \"pw\" \\","Slot":1}"#;
        for size in 1..text.len() {
            let mut filter = CheckOutputFilter::default();
            let passed: Vec<u8> = text.chunks(size).flat_map(|it| filter.pass(it)).collect();
            assert_eq!(passed, br#"{"Err":"unhealthy container","Slot":1}"#);
        }
    }
}
