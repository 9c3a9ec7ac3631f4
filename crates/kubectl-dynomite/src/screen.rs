//! Draws the `status` output in a terminal. Its grid of nodes has a column for each rack, and a row
//! for each token.

use console::{Style, Term, measure_text_width, style};
use dynomite_protocol::store::Ability;

use crate::text::{self, GAP, columns, or_gap, plain};
use crate::view::{Node, Usage, View};
use dynomite_api::crd::Health;

/// The most lines that each section below the grid of nodes may have.
const LINES_MAX: usize = 6;
const NEARLY_FULL_PERCENT: u64 = 80;

pub(crate) fn draw(view: &View) -> String {
    let headline = &view.headline;
    let (mark, colour) = look(headline.health);
    let reason = colour
        .bold()
        .apply_to(format!("{mark} {}:", plain(&headline.reason)));
    let runbook = headline
        .runbook
        .as_ref()
        .map_or_default(|page| format!(" (see {page})"));
    let phase = or_gap(view.phase.map(|phase| format!("{phase:?}")));
    let facts = format!(
        "{}/{} in {}: {phase}, {} keys{}, {}, store {}",
        view.namespace,
        view.name,
        view.datacenter,
        or_gap(view.keys()),
        other_databases(view),
        view.consistency,
        view.store_release
            .clone()
            .unwrap_or_else(|| view.store.to_string())
    );
    let top = format!(
        "{reason} {}{runbook}\n{}",
        plain(&headline.message),
        style(plain(&facts)).dim()
    );
    let parts = [top].into_iter().chain(grids(view)).chain([details(view)]);
    parts.collect::<Vec<_>>().join("\n\n")
}

fn other_databases(view: &View) -> String {
    if view.databases.is_empty() {
        return String::new();
    }
    let counts = view
        .databases
        .iter()
        .map(|(database, keys)| format!("{keys} in database {database}"));
    format!(" ({})", counts.collect::<Vec<_>>().join(", "))
}

/// The symbol and the colour for a state of health. Each state has its own symbol, so that the
/// screen is readable without colour.
fn look(health: Health) -> (char, Style) {
    match health {
        Health::Healthy => ('●', Style::new().green()),
        Health::Stopped => ('○', Style::new().blue()),
        Health::Warning => ('▲', Style::new().yellow()),
        Health::Critical => ('✖', Style::new().red()),
    }
}

/// Draws as many racks side by side as fit in the terminal.
fn grids(view: &View) -> Vec<String> {
    let width = Term::stdout()
        .size_checked()
        .map_or(usize::MAX, |(_, width)| width.into());
    let split = |racks| {
        view.racks
            .chunks(racks)
            .map(|racks| grid(view, racks))
            .collect::<Vec<_>>()
    };
    let fits = |grids: &Vec<String>| {
        grids
            .iter()
            .flat_map(|it| it.lines())
            .all(|line| measure_text_width(line) <= width)
    };
    (2..=view.racks.len())
        .rev()
        .map(split)
        .find(fits)
        .unwrap_or_else(|| split(1))
}

fn grid(view: &View, racks: &[String]) -> String {
    let mut names = vec![String::new()];
    let mut heads = vec![style("N  TOKEN").dim().to_string()];
    for rack in racks {
        names.push(
            style(plain(&format!("{}-{rack}-N", view.name)))
                .bold()
                .to_string(),
        );
        heads.push(style("STATE        LAG  MEM DISK").dim().to_string());
    }
    let mut rows = vec![names, heads];
    // Use a node's index as its pod ordinal, because the status lists the nodes of a rack in that
    // order.
    for (ordinal, first) in view
        .nodes
        .iter()
        .filter(|node| node.rack == racks[0])
        .enumerate()
    {
        let of_rack = |rack: &String| {
            or_gap(
                view.replicas(first.token)
                    .find(|node| node.rack == *rack)
                    .map(|node| cell(view, node)),
            )
        };
        // After a rescale, a node's own token only identifies its group of replicas, so show the
        // end of its range instead.
        let range = view.ranges.iter().find(|it| it.token == first.token);
        let token = range.map_or_else(|| "-".to_owned(), |it| it.end.to_string());
        rows.push(
            [format!("{ordinal:<2} {token}")]
                .into_iter()
                .chain(racks.iter().map(of_rack))
                .collect(),
        );
    }
    columns(&rows)
}

fn cell(view: &View, node: &Node) -> String {
    let (mark, colour) = look(node.health);
    let state = match node.copy.as_ref().and_then(|copy| copy.percent) {
        Some(percent) => format!("{mark} Copy {percent}%"),
        None if node.leader && node.health == Health::Healthy => "★ Leader".to_owned(),
        None if node.leader && node.ready => format!("{mark} Leader"),
        None => format!("{mark} {}", node.state),
    };
    if node.health == Health::Stopped {
        return colour.apply_to(state).to_string();
    }
    let lag = match node.lag_entries {
        Some(entries @ 1_000_000..) => format!("{}M", entries / 1_000_000),
        Some(entries @ 1000..) => format!("{}k", entries / 1000),
        entries => or_gap(entries),
    };
    // Show `-`, not `?`, for a metric that this kind of store never has.
    let with = |ability, figure| {
        if view.store.has(ability) {
            figure
        } else {
            "   -".to_owned()
        }
    };
    let lag = with(Ability::OneOrder, lag);
    format!(
        "{:<12}{lag:>4} {} {}",
        colour.apply_to(state),
        share(node.memory),
        with(Ability::Volume, share(node.disk))
    )
}

fn share(usage: Option<Usage>) -> String {
    match usage.map(|it| (it.percent, it.bytes)) {
        Some((Some(percent @ NEARLY_FULL_PERCENT..), _)) => {
            style(format!("{percent:>3}%")).yellow().to_string()
        }
        Some((Some(percent), _)) => format!("{percent:>3}%"),
        Some((None, bytes @ ..1_000_000_000)) => format!("{:>3}M", bytes >> 20),
        Some((None, bytes)) => format!("{:>3}G", bytes.div_ceil(1 << 30)),
        None => format!("{GAP:>4}"),
    }
}

/// A line that says what percentage of the token space the nodes of each pod ordinal own. `None`
/// unless the ring is being rescaled.
fn shares(view: &View) -> Option<String> {
    let rack = view.racks.first().filter(|_| !view.rescale.is_empty())?;
    let percent = |node: &Node| {
        let previous = view.ranges.last().into_iter().chain(&view.ranges);
        let (range, previous) = view
            .ranges
            .iter()
            .zip(previous)
            .find(|(it, _)| it.token == node.token)?;
        // Subtract one. Otherwise a range that covers the whole token space would have the wrapped
        // length 0.
        let hashes = range.end.0.wrapping_sub(previous.end.0).wrapping_sub(1);
        Some(f64::from(hashes) * 100.0 / f64::from(u32::MAX))
    };
    let nodes = view
        .nodes
        .iter()
        .filter(|node| node.rack == *rack)
        .enumerate();
    let parts = nodes
        .map(|(ordinal, node)| format!("N={ordinal} owns {:.0}%", percent(node).unwrap_or(0.0)));
    Some(parts.collect::<Vec<_>>().join(", "))
}

fn details(view: &View) -> String {
    let copies = view.nodes.iter().filter_map(|node| {
        let copy = node.copy.as_ref()?;
        Some(format!(
            "{} from {}: {}/s, {} s left",
            node.name,
            copy.donor,
            text::bytes(copy.bytes_per_second),
            or_gap(copy.seconds_left)
        ))
    });
    let datacenters = view.datacenters.iter().map(|it| match it.nodes {
        Some(nodes) => format!("{} ({nodes} nodes): {}", it.name, it.state),
        None => format!("{}: {}", it.name, it.state),
    });
    let sections = [
        ("Nodes", view.troubles.nodes.clone()),
        (
            "Last failover",
            view.last_failover.iter().cloned().collect(),
        ),
        ("Copies", copies.collect()),
        ("Size", view.rescale.clone()),
        ("Shares", shares(view).into_iter().collect()),
        ("Home", view.home.iter().cloned().collect()),
        ("Local writes", view.local_writes.clone()),
        ("Datacenters", datacenters.collect()),
        ("Writes", vec![view.writes.clone()]),
        ("Settings", vec![view.settings.clone()]),
        ("Lost writes", view.lost_writes.clone()),
        ("Refused", view.refused.iter().cloned().collect()),
        ("Access", vec![view.access.clone()]),
        ("Backups", vec![view.backups.clone()]),
        ("Operator", view.troubles.operator.clone()),
        ("Gaps (?)", view.gaps.clone()),
    ];
    let mut rows = Vec::new();
    for (mut title, mut lines) in sections {
        if lines.len() > LINES_MAX {
            let more = lines.split_off(LINES_MAX - 1).len();
            lines.push(format!("and {more} more, which -o yaml shows"));
        }
        for line in lines {
            rows.push(vec![
                style(std::mem::take(&mut title)).bold().to_string(),
                plain(&line),
            ]);
        }
    }
    columns(&rows)
}
