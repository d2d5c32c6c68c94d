//! Screen of `tidemark watch`.

use super::model::{Connection, WatchModel, row_key};
use crate::commands::query::condition;
use crate::show::answer::QueryShape;
use crate::show::answer::{TableCells, cells};
use crate::show::facts;
use crate::show::grid::Align;
use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Cell, Clear, Paragraph, Row, Sparkline, Table, TableState, Wrap};
use tidemark_model::usual::Verdict;
use tidemark_proto::v1;

const KEYS: &str = "? help  q quit  Enter filter  ⌫ back  / condition  g group  s sort  +- range  p pause";
const HELP: [&str; 11] = [
    "↑ ↓ j k, PageUp PageDown   move",
    "Enter                      filter by the value of the selected row",
    "Backspace                  remove the last condition",
    "/                          type a condition: device=mobile,tablet  url^=/news/",
    "g                          group by the next dimension",
    "s, 1 to 9                  sort by the next measure, or by this one",
    "+ -                        longer or shorter range",
    "p                          pause",
    "?                          show or hide this help",
    "q, Esc, Ctrl-C             quit",
    "Rows that have just changed are bold; ▁▃▇ is the last hour.",
];
/// Characters of a sparkline.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Width of a sparkline in the table: an hour of five-minute steps.
const TREND: u16 = 13;
/// Smallest width of a text column on a narrow screen.
const LEAST_TEXT: u16 = 12;
const SPACING: u16 = 2;
/// Width of the column that counts hidden columns.
const HIDDEN: u16 = 3;

pub(super) fn draw(frame: &mut Frame<'_>, model: &WatchModel, shape: &QueryShape) {
    let big = model.query.group_by.is_empty() && !model.trends.is_empty();
    let hints = model
        .answer
        .as_ref()
        .and_then(|answer| answer.facts.as_ref())
        .map(facts::hints)
        .unwrap_or_default()
        .join(" ");
    let [title, body, chart, advice, below, keys] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Min(3),
        Constraint::Length(if big { 8 } else { 0 }),
        Constraint::Length(if hints.is_empty() { 0 } else { 2 }),
        Constraint::Length(1),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    frame.render_widget(Paragraph::new(title_line(model)), title);
    match &model.answer {
        Some(answer) if !answer.rows.is_empty() => draw_table(frame, body, model, answer, shape),
        Some(_) => {
            frame.render_widget(Paragraph::new("No events match. New ones will appear here.").dim(), body)
        }
        None => frame.render_widget(Paragraph::new("Waiting for the answer …").dim(), body),
    }
    if big {
        draw_chart(frame, chart, model);
    }
    frame.render_widget(Paragraph::new(hints).wrap(Wrap { trim: true }).yellow(), advice);
    frame.render_widget(Paragraph::new(facts_line(model)), below);
    frame.render_widget(Paragraph::new(keys_line(model)), keys);
    if model.shows_help {
        draw_help(frame);
    }
}

fn title_line(model: &WatchModel) -> Line<'static> {
    let query = &model.query;
    let from = if query.from.is_empty() { "-1h" } else { query.from.as_str() };
    let mut spans = vec![
        Span::from(format!(" {} ", query.site)).bold().reversed(),
        Span::from(format!(" {from} until {}", if query.to.is_empty() { "now" } else { query.to.as_str() })),
    ];
    let by = query.group_by.join(", ");
    spans.push(if by.is_empty() { Span::from(" · total") } else { Span::from(format!(" · by {by}")) });
    for filter in &query.filters {
        spans.push(Span::from(format!(" · {}", condition::format(filter))).cyan());
    }
    let (text, color) = match &model.connection {
        Connection::Connecting => (" · connecting".to_owned(), Color::Yellow),
        Connection::Connected { .. } if model.is_paused => (" · PAUSED".to_owned(), Color::Yellow),
        Connection::Connected { .. } => (" · live".to_owned(), Color::Green),
        Connection::Lost { at, because } => {
            (format!(" · {at} IS UNREACHABLE ({because}); reconnecting, this answer is old"), Color::Red)
        }
    };
    spans.push(Span::from(text).fg(color).bold());
    Line::from(spans)
}

fn draw_table(
    frame: &mut Frame<'_>,
    area: Rect,
    model: &WatchModel,
    answer: &v1::Answer,
    shape: &QueryShape,
) {
    let TableCells { mut titles, mut rows } = cells(answer, shape);
    let mut has_trends = !model.query.group_by.is_empty() && !model.trends.is_empty();
    let width = |column: usize| -> u16 {
        let texts = rows.iter().map(|row| row[column].chars().count());
        texts.chain([titles[column].0.chars().count()]).max().unwrap_or(0).min(60) as u16
    };
    let mut widths: Vec<Constraint> = (0..titles.len())
        .map(|column| match titles[column].1 {
            Align::Left => Constraint::Min(width(column).min(LEAST_TEXT)),
            Align::Right => Constraint::Length(width(column)),
        })
        .collect();
    // Whole columns are hidden if there is no space, because a cut number would look like another number.
    let all = widths.len();
    let (shown, keeps_trends) = fitting(&widths, has_trends, area.width);
    has_trends = keeps_trends;
    widths.truncate(shown);
    titles.truncate(shown);
    for row in &mut rows {
        row.truncate(shown);
    }
    if shown < all {
        widths.push(Constraint::Length(HIDDEN));
    }
    if has_trends {
        widths.push(Constraint::Length(TREND));
    }
    let aligned = |text: &str, align: Align| {
        let text = Line::from(text.to_owned());
        match align {
            Align::Left => text,
            Align::Right => text.alignment(Alignment::Right),
        }
    };
    let mut header: Vec<Cell<'_>> =
        titles.iter().map(|(title, align)| Cell::from(aligned(title, *align))).collect();
    if shown < all {
        header.push(Cell::from(format!("+{}", all - shown)));
    }
    if has_trends {
        header.push(Cell::from("last hour"));
    }
    let drawn = rows.iter().zip(&answer.rows).map(|(texts, row)| {
        let mut cells: Vec<Cell<'_>> = texts
            .iter()
            .zip(&titles)
            .map(|(text, (title, align))| Cell::from(aligned(text, *align)).style(trend_style(title, text)))
            .collect();
        if has_trends {
            let trend = model.trends.get(&row_key(row)).map(|values| sparkline(values)).unwrap_or_default();
            cells.push(Cell::from(trend).style(Style::new().cyan()));
        }
        let style =
            if model.is_marked(row) { Style::new().add_modifier(Modifier::BOLD) } else { Style::new() };
        Row::new(cells).style(style)
    });
    let table = Table::new(drawn, widths)
        .header(Row::new(header).style(Style::new().dim()))
        .column_spacing(SPACING)
        .row_highlight_style(Style::new().reversed());
    let mut state = TableState::default().with_selected(Some(model.selected));
    frame.render_stateful_widget(table, area, &mut state);
}

/// Returns how many columns fit, and if sparklines fit beside them.
fn fitting(widths: &[Constraint], has_trends: bool, room: u16) -> (usize, bool) {
    let least = |constraint: &Constraint| match constraint {
        Constraint::Min(width) | Constraint::Length(width) => width + SPACING,
        _ => SPACING,
    };
    let width_of = |shown: usize| widths[..shown].iter().map(least).sum::<u16>();
    if width_of(widths.len()) + if has_trends { TREND + SPACING } else { 0 } <= room + SPACING {
        return (widths.len(), has_trends);
    }
    if width_of(widths.len()) <= room + SPACING {
        return (widths.len(), false);
    }
    let fits = |shown: &usize| width_of(*shown) + HIDDEN <= room;
    ((1..widths.len()).rev().find(fits).unwrap_or(1), false)
}

/// Colours changes and verdicts green or red. The text has the same information.
fn trend_style(title: &str, text: &str) -> Style {
    match (title, text.chars().next()) {
        ("change", Some('+')) => Style::new().green(),
        ("change", Some('-' | '−')) if text.len() > 1 => Style::new().red(),
        ("verdict", _) if text == Verdict::Better.name() => Style::new().green(),
        ("verdict", _) if text == Verdict::Weaker.name() => Style::new().red(),
        _ => Style::new(),
    }
}

fn sparkline(values: &[i128]) -> String {
    let most = values.iter().copied().max().unwrap_or(0).max(1).unsigned_abs();
    let bar = |&number: &i128| match number {
        ..0 => '-',
        0 => ' ',
        number => {
            BARS[((number.unsigned_abs() * (BARS.len() as u128 - 1)).div_ceil(most) as usize)
                .min(BARS.len() - 1)]
        }
    };
    values[values.len().saturating_sub(TREND.into())..].iter().map(bar).collect()
}

fn draw_chart(frame: &mut Frame<'_>, area: Rect, model: &WatchModel) {
    let Some(trend) = model.trends.values().next() else { return };
    // Each step gets several columns, so that an hour fills the screen.
    let wide = (usize::from(area.width.saturating_sub(2)) / trend.len().max(1)).max(1);
    let columns: Vec<Option<u64>> =
        trend.iter().flat_map(|&number| std::iter::repeat_n(u64::try_from(number).ok(), wide)).collect();
    let block =
        Block::bordered().title(" last hour in steps of five minutes; the last step is still running ").dim();
    // A negative step has no bar.
    let chart = Sparkline::default().block(block).data(columns).absent_value_symbol("-");
    frame.render_widget(chart.style(Style::new().cyan()), area);
}

fn facts_line(model: &WatchModel) -> Line<'static> {
    let Some(answer) = &model.answer else { return Line::default() };
    let facts = answer.facts.clone().unwrap_or_default();
    let line = Line::from(format!(" {}", facts::line(&facts)));
    if facts.complete { line.dim() } else { line.red().bold() }
}

fn keys_line(model: &WatchModel) -> Line<'static> {
    match (&model.input, &model.message) {
        (Some(input), _) => {
            Line::from(vec![Span::from(" condition: ").bold(), Span::from(input.clone()), Span::from("▏")])
        }
        (None, Some(message)) => Line::from(format!(" {message}")).yellow(),
        (None, None) => Line::from(format!(" {KEYS}")).dim(),
    }
}

fn draw_help(frame: &mut Frame<'_>) {
    let area = frame.area();
    let width = area.width.min(84);
    let height = area.height.min(HELP.len() as u16 + 2);
    let area = Rect::new((area.width - width) / 2, (area.height - height) / 2, width, height);
    frame.render_widget(Clear, area);
    let text: Vec<Line<'_>> = HELP.iter().map(|&line| Line::from(line)).collect();
    frame.render_widget(
        Paragraph::new(text).wrap(Wrap { trim: false }).block(Block::bordered().title(" keys ")),
        area,
    );
}

#[cfg(test)]
mod tests {
    use super::super::model::Key;
    use super::*;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use v1::value::Kind;

    fn screen(model: &WatchModel, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        let shape =
            QueryShape { groups: model.query.group_by.len(), versus: "7d".into(), ..QueryShape::default() };
        terminal.draw(|frame| draw(frame, model, &shape)).unwrap();
        let buffer = terminal.backend().buffer().clone();
        let line = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
        (0..height).map(line).collect::<Vec<String>>().join("\n")
    }

    fn model(complete: bool) -> WatchModel {
        let mut model = WatchModel::new(v1::Query {
            site: "example.com".into(),
            measures: vec!["views".into()],
            group_by: vec!["url".into()],
            versus: "7d".into(),
            ..v1::Query::default()
        });
        model.connection = Connection::Connected { at: "http://here".into() };
        let value = |kind| v1::Value { kind: Some(kind) };
        let row = |url: &str, now, then| v1::Row {
            values: vec![
                value(Kind::Text(url.into())),
                value(Kind::Integer(now)),
                value(Kind::Integer(then)),
            ],
        };
        let missing = (!complete).then(|| v1::Missing {
            node: "n2".into(),
            reason: "did not answer within 2s".into(),
            ..v1::Missing::default()
        });
        let facts = v1::Facts {
            complete,
            shards_asked: 8,
            shards_answered: if complete { 8 } else { 4 },
            freshness_ms: Some(120),
            missing: missing.into_iter().collect(),
            ..v1::Facts::default()
        };
        let answer = v1::Answer {
            columns: vec!["url".into(), "views".into(), "versus.views".into()],
            rows: vec![row("/", 1200, 1000), row("/news/", 30, 60)],
            facts: Some(facts),
        };
        model.set_answer(&answer, std::iter::empty());
        model
    }

    #[test]
    fn a_hint_stands_below_the_table() {
        let mut model = model(true);
        model.answer.as_mut().unwrap().facts.as_mut().unwrap().hints.push("Use visit_story.author.".into());
        let screen = screen(&model, 80, 10);
        assert_eq!(screen.lines().nth(6), Some("hint: Use visit_story.author."), "{screen}");
    }

    #[test]
    fn a_small_terminal_has_the_table_its_facts_and_the_keys() {
        let screen = screen(&model(true), 80, 10);
        for text in [
            "example.com",
            "by url",
            "live",
            "/news/",
            "1,200",
            "+20",
            "complete",
            "newest event 120 ms ago",
            "q quit",
        ] {
            assert!(screen.contains(text), "{text}:\n{screen}");
        }
    }

    #[test]
    fn a_number_is_never_cut_and_hidden_columns_are_counted() {
        let mut model = model(true);
        let measures = ["views", "visitors", "load_ms.p95", "bytes"];
        model.query.measures = measures.iter().map(|&name| name.to_owned()).collect();
        let numbers = |base: u64| (1..=4).map(move |n| v1::Value { kind: Some(Kind::Integer(base * n)) });
        let url = v1::Value { kind: Some(Kind::Text("/a/long/way/to/a/page/of/its/own".into())) };
        let values = [url].into_iter().chain(numbers(123_456)).chain(numbers(234_567)).collect();
        let mut columns: Vec<String> = vec!["url".into()];
        columns.extend(model.query.measures.clone());
        columns.extend(model.query.measures.iter().map(|name| format!("versus.{name}")));
        let answer = v1::Answer { columns, rows: vec![v1::Row { values }], ..v1::Answer::default() };
        model.set_answer(&answer, std::iter::empty());
        model.trends.insert("/a/long/way/to/a/page/of/its/own".into(), vec![1, 2, 3]);
        let shape = QueryShape { groups: 1, versus: "7d".into(), ..QueryShape::default() };
        let whole: Vec<String> = cells(&answer, &shape).rows.remove(0).split_off(1);
        for width in [20, 40, 60, 80, 100, 130, 200] {
            let screen = screen(&model, width, 10);
            let row = screen.lines().nth(2).unwrap();
            // After the URL, which may be cut, the first numbers follow unchanged.
            let mut rest = row;
            let mut shown = 0;
            for number in &whole {
                let Some(at) = rest.find(number.as_str()) else { break };
                assert_eq!(rest[..at].chars().filter(char::is_ascii_digit).count(), 0, "{width}:\n{screen}");
                (rest, shown) = (&rest[at + number.len()..], shown + 1);
            }
            let digits = |text: &str| text.chars().any(|letter| letter.is_ascii_digit());
            assert!(!digits(rest), "{width}: {rest:?} of\n{screen}");
            let says = format!("+{}", whole.len() - shown);
            assert!(shown == whole.len() || screen.contains(&says), "{width}: {says} of\n{screen}");
        }
    }

    #[test]
    fn a_partial_answer_and_a_lost_connection_are_shown() {
        let mut model = model(false);
        model.connection =
            Connection::Lost { at: "http://here".into(), because: "connection refused".into() };
        let screen = screen(&model, 150, 10);
        assert!(screen.contains("PARTIAL ANSWER") && screen.contains("n2 did not answer"), "{screen}");
        assert!(screen.contains("http://here IS UNREACHABLE (connection refused)"), "{screen}");
    }

    #[test]
    fn trends_stand_beside_their_rows() {
        let mut model = model(true);
        model.trends.insert("/".into(), vec![0, 1, 8]);
        let screen = screen(&model, 80, 10);
        assert!(screen.contains("last hour") && screen.contains(" ▂█"), "{screen}");
    }

    #[test]
    fn help_and_a_condition_being_typed_are_drawn_in_any_size() {
        let mut model = model(true);
        model.key(Key::Char('?'));
        assert!(screen(&model, 100, 30).contains("remove the last condition"));
        model.key(Key::Char('/'));
        model.key(Key::Char('x'));
        assert!(screen(&model, 100, 30).contains("condition: x"));
        for (width, height) in [(1, 1), (10, 3), (20, 5), (400, 100)] {
            screen(&model, width, height);
        }
    }

    #[test]
    fn a_negative_step_does_not_look_like_an_empty_one() {
        let mut model = model(true);
        let cells = [Kind::Text("10:00".into()), Kind::Text("/".into()), Kind::Number(-990.0)];
        let values = cells.map(|kind| v1::Value { kind: Some(kind) }).to_vec();
        model.set_trends(&v1::Answer { rows: vec![v1::Row { values }], ..v1::Answer::default() });
        assert_eq!(sparkline(&model.trends["/"]), "-");
        model.query.group_by.clear();
        model.answer = None;
        assert!(screen(&model, 80, 20).contains("-----"));
    }
}
