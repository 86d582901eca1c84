//! Number formats that pad a code with zeros, such as `00000-0000` for a postal code.

/// Formats a whole number with `format`, if that is a zero-padding mask.
pub(crate) fn apply(number: f64, format: &str) -> Option<String> {
    let section = sections(format)?.into_iter().find(|section| section.accepts(number))?;
    let is_place = |part: &Part| !matches!(part, Part::Literal(_));
    if number < 0.0 || section.is_quantity || section.parts.iter().filter(|part| **part == Part::Zero).count() < 2 {
        return None;
    }
    let (mut digits, first_place) = (format!("{number:.0}"), section.parts.iter().position(is_place)?);
    let mut reversed = String::new();
    for (index, part) in section.parts.iter().enumerate().rev() {
        match part {
            Part::Literal(character) => reversed.push(*character),
            Part::Zero => reversed.push(digits.pop().unwrap_or('0')),
            Part::Optional => reversed.extend(digits.pop()),
        }
        if index == first_place {
            reversed.extend(digits.chars().rev());
        }
    }
    Some(reversed.trim().chars().rev().collect())
}

#[derive(PartialEq)]
enum Part {
    Zero,
    Optional,
    Literal(char),
}

#[derive(Default)]
struct Section {
    /// The section's condition, such as `<=99999`.
    condition: Option<String>,
    parts: Vec<Part>,
    /// Whether the section has decimals, thousands separators, a percentage or the like.
    is_quantity: bool,
}

impl Section {
    fn accepts(&self, number: f64) -> bool {
        let Some(condition) = &self.condition else { return true };
        let bound = condition.trim_start_matches(['<', '>', '=']);
        let order = bound.trim().parse().ok().and_then(|bound| number.partial_cmp(&bound));
        order.is_some_and(|order| {
            condition.contains(if order.is_lt() {
                '<'
            } else if order.is_gt() {
                '>'
            } else {
                '='
            })
        })
    }
}

fn sections(format: &str) -> Option<Vec<Section>> {
    // Spreadsheets limit a format to 255 characters.
    let (mut characters, mut sections) = (format.chars().take(255), vec![Section::default()]);
    while let Some(character) = characters.next() {
        let section = sections.last_mut()?;
        match character {
            ';' => sections.push(Section::default()),
            '0' => section.parts.push(Part::Zero),
            '#' => section.parts.push(Part::Optional),
            '\\' => section.parts.extend(characters.next().map(Part::Literal)),
            '"' => section.parts.extend(characters.by_ref().take_while(|next| *next != '"').map(Part::Literal)),
            '_' | '*' => drop(characters.next()),
            '[' => {
                let text: String = characters.by_ref().take_while(|next| *next != ']').collect();
                section.condition =
                    Some(text).filter(|text| text.starts_with(['<', '>', '='])).or(section.condition.take());
            }
            '.' | ',' | '%' | 'E' | 'e' | '?' => section.is_quantity = true,
            _ => section.parts.push(Part::Literal(character)),
        }
    }
    Some(sections)
}
