//! Suggests the closest match for a misspelt word.

/// The candidate that is nearest to `word`, when it is near enough to be a likely typo.
///
/// Counts insertions, deletions, replacements and swaps of neighbours, ignoring case and the
/// difference of `-` and `_`; up to a third of the word may differ.
#[must_use]
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = normal(word);
    let length = wanted.chars().count();
    let limit = (length / 3).max(1);
    candidates
        .into_iter()
        .filter_map(|candidate| {
            let other = normal(candidate);
            if length.abs_diff(other.chars().count()) > limit {
                return None;
            }
            let distance = strsim::osa_distance(&wanted, &other);
            (distance <= limit).then_some((distance, candidate))
        })
        .min()
        .map(|(_, candidate)| candidate)
}

/// ``did you mean `x`?``, when there is a near candidate.
#[must_use]
pub fn did_you_mean<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    nearest(word, candidates).map(|found| format!("did you mean `{found}`?"))
}

fn normal(word: &str) -> String {
    word.chars().take(64).map(|c| if c == '-' { '_' } else { c.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_words_find_their_neighbour_and_strange_ones_do_not() {
        let keys = ["environment", "hostname", "image", "depends_on"];
        assert_eq!(nearest("environent", keys), Some("environment"));
        assert_eq!(nearest("hotsname", keys), Some("hostname"));
        assert_eq!(nearest("depends-on", keys), Some("depends_on"));
        assert_eq!(nearest("Image", keys), Some("image"));
        assert_eq!(nearest("replicas", keys), None);
    }
}
