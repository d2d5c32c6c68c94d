//! Suggestions for misspelled names.

const MAX_SUGGESTIONS: usize = 3;

/// Longest name that gets suggestions, in bytes. No site, time zone or setting has a longer one.
const MAX_NAME_BYTES: usize = 256;

/// Returns the candidates that `name` may be a misspelling of, the most similar first.
pub fn similar<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return Vec::new();
    }
    let name = name.to_lowercase();
    let letters = name.chars().count();
    let max_edits = (letters / 4).clamp(1, 3);
    let mut ranked: Vec<(usize, &str)> = Vec::new();
    for candidate in candidates {
        let lower = candidate.to_lowercase();
        // A part of a name is a suggestion, too: `example` or `www.example.com` for `example.com`.
        let is_part = name.len() >= 4 && lower.contains(&name) || lower.len() >= 4 && name.contains(&lower);
        // The distance takes quadratic time, and is at least the difference of the lengths.
        if !is_part && letters.abs_diff(lower.chars().count()) > max_edits {
            continue;
        }
        let edits = edit_distance(&name, &lower);
        if edits <= max_edits || is_part {
            ranked.push((edits, candidate));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().take(MAX_SUGGESTIONS).map(|(_, candidate)| candidate).collect()
}

/// Returns a question such as `did you mean device? `, or nothing if no candidate is similar.
pub(crate) fn did_you_mean<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    let suggestions = similar(name, candidates);
    if suggestions.is_empty() {
        String::new()
    } else {
        format!("did you mean {}? ", suggestions.join(" or "))
    }
}

/// Number of insertions, deletions, replacements and swaps of neighbors that turn `a` into `b`.
fn edit_distance(a: &str, b: &str) -> usize {
    let a: Vec<char> = a.chars().collect();
    let b: Vec<char> = b.chars().collect();
    let mut rows: [Vec<usize>; 3] = [Vec::new(), Vec::new(), (0..=b.len()).collect()];
    for i in 1..=a.len() {
        rows.rotate_left(1);
        let [before_last, last, row] = &mut rows;
        row.clear();
        row.push(i);
        for j in 1..=b.len() {
            let replaced = last[j - 1] + usize::from(a[i - 1] != b[j - 1]);
            let mut edits = replaced.min(last[j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                edits = edits.min(before_last[j - 2] + 1);
            }
            row.push(edits);
        }
    }
    rows[2][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_are_counted() {
        for (a, b, edits) in
            [("", "", 0), ("", "ab", 2), ("device", "devcie", 1), ("abc", "adc", 1), ("abcd", "bcd", 1)]
        {
            assert_eq!((edit_distance(a, b), edit_distance(b, a)), (edits, edits), "{a} {b}");
        }
    }

    #[test]
    fn similar_names_come_first_and_others_not_at_all() {
        let sites = ["example.com", "shop.example.com", "other.org", "exmaple.com"];
        assert_eq!(similar("exampel.com", sites), ["example.com", "exmaple.com"]);
        assert_eq!(similar("example", sites), ["example.com", "shop.example.com"]);
        assert_eq!(similar("nothing.net", sites), [""; 0]);
    }

    #[test]
    fn a_name_past_the_limit_gets_no_suggestion() {
        assert_eq!(similar(&"x".repeat(MAX_NAME_BYTES), ["xxxx"]), ["xxxx"]);
        assert_eq!(similar(&"x".repeat(MAX_NAME_BYTES + 1), ["xxxx"]), [""; 0]);
    }
}
