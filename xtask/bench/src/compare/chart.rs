//! Draws the headline rates as an SVG image: a group of bars for each number of clients.

use super::page::thousands;
use super::results::{Row, clients, headline, subjects};

const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 400.0;
/// Space around the bars, for the labels.
const SIDE: f64 = 10.0;
const TOP: f64 = 70.0;
const BOTTOM: f64 = 40.0;
/// Part of a group's width that separates it from the next group.
const GAP: f64 = 0.12;
/// Colours that colour-blind people can distinguish (Okabe and Ito), Duet's first.
const COLOURS: [&str; 7] = [
    "#0072b2", "#56b4e9", "#e69f00", "#009e73", "#cc79a7", "#d55e00", "#999999",
];

/// Returns the image. Its background is white, so that dark pages can show it too.
pub fn draw(rows: &[Row]) -> String {
    let (title, rows) = headline(rows);
    let subjects = subjects(&rows);
    let clients = clients(&rows);
    let rates = rows.iter().map(|row| row.figures.per_second);
    let largest = rates.fold(1.0, f64::max);
    let group_width = (WIDTH - 2.0 * SIDE) / clients.len().max(1) as f64;
    let bar_width = group_width * (1.0 - GAP) / subjects.len().max(1) as f64;

    let mut image = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"12\" fill=\"#222222\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n"
    );
    image += &text(
        SIDE,
        22.0,
        "start",
        &format!("{title}, by number of clients"),
    );
    for (place, subject) in subjects.iter().enumerate() {
        let x = SIDE + place as f64 * (WIDTH - 2.0 * SIDE) / subjects.len() as f64;
        image += &bar(x, 34.0, 11.0, 11.0, place);
        image += &text(x + 16.0, 44.0, "start", subject);
    }
    for (group, clients) in clients.iter().enumerate() {
        let start = SIDE + (group as f64 + GAP / 2.0) * group_width;
        for (place, subject) in subjects.iter().enumerate() {
            let mut rows = rows.iter();
            let row = rows.find(|row| row.clients == *clients && row.subject == *subject);
            let Some(row) = row else { continue };
            let rate = row.figures.per_second;
            let height = (HEIGHT - TOP - BOTTOM) * rate / largest;
            let (x, y) = (start + place as f64 * bar_width, HEIGHT - BOTTOM - height);
            image += &bar(x, y, bar_width - 2.0, height, place);
            image += &text(
                x + bar_width / 2.0 - 1.0,
                y - 4.0,
                "middle",
                &thousands(rate),
            );
        }
        let middle = start + group_width * (1.0 - GAP) / 2.0;
        image += &text(
            middle,
            HEIGHT - BOTTOM + 20.0,
            "middle",
            &clients.to_string(),
        );
    }
    image + "</svg>\n"
}

/// Returns a rectangle in the colour of a system.
fn bar(x: f64, y: f64, width: f64, height: f64, system: usize) -> String {
    let colour = COLOURS[system % COLOURS.len()];
    format!(
        "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" \
         fill=\"{colour}\"/>\n"
    )
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::results;
    use super::*;

    #[test]
    fn there_is_a_bar_for_each_step() {
        let image = draw(&results().medians());
        // Four bars, two squares in the legend, and the background.
        assert_eq!(image.matches("<rect ").count(), 7);
        assert_eq!(image.matches(">3,200</text>").count(), 2);
        // The largest bars have the full height.
        assert_eq!(image.matches("height=\"290.0\"").count(), 2);
        assert!(image.ends_with("</svg>\n"));
    }

    #[test]
    fn without_writes_there_are_no_bars() {
        assert_eq!(draw(&[]).matches("<rect ").count(), 1);
    }
}
