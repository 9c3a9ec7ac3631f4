// Draws picture.json. Text from the cluster only ever becomes DOM text nodes, never markup.

const INTERVAL_MS = 1000;
const FETCH_TIMEOUT_MS = 10000;
const NEARLY_FULL_PERCENT = 80;
const HASHES = 2 ** 32;

function html(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children);
  return element;
}

function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// Unchanged content is not replaced, so that a refresh does not clear the user's text selection.
function fill(id, ...children) {
  const present = document.getElementById(id);
  const next = present.cloneNode();
  next.append(...children);
  if (!next.isEqualNode(present)) present.replaceChildren(...next.childNodes);
}

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const count = (value) => (value == null ? '?' : compact.format(value));
const time = (seconds) => {
  if (seconds == null) return '–';
  return seconds < 1 ? `${count(seconds * 1000)} ms` : `${count(seconds)} s`;
};
const clock = (at) => new Date(at).toLocaleTimeString([], { hour12: false });
const classes = (node) => `${node.health} ${node.leader ? 'leader' : ''}`;

// The hashes run clockwise from the top, where a gap in the circles holds the names of the racks.
function point(radius, share) {
  const opening = Math.asin(24 / radius);
  const angle = opening + share * 2 * (Math.PI - opening);
  return [radius * Math.sin(angle), -radius * Math.cos(angle)];
}

// Draws the key range that a rescale is moving, as an arc around the racks.
function move({ after, end, source, target }, shareAt) {
  const [from, to] = [shareAt(after) % 1, shareAt(end)];
  const [start, middle, stop] = [from, (from + to) / 2, to].map((share) => point(194, share));
  const d = `M${start} A194,194 0 0 1 ${middle} A194,194 0 0 1 ${stop}`;
  const title = svg('title', {}, `These keys move from node ${source} to node ${target} of each rack.`);
  return svg('path', { d, class: 'copy move first' }, title);
}

function ring({ racks, ranges, moving, nodes, datacenters }) {
  const tokens = ranges.map((range) => range.token);
  const owners = nodes.filter((node) => tokens.includes(node.token));
  const shareAt = (hash) => ((hash + HASHES - ranges.at(-1).end) % HASHES) / HASHES || 1;
  const band = Math.min(36, 120 / racks.length);
  const radiusOf = (rack) => 190 - band * (racks.indexOf(rack) + 0.5);
  const ends = ranges.map((range) => shareAt(range.end));
  const range = (node) => [0, ...ends].slice(tokens.indexOf(node.token));
  const along = (node, part) => {
    const [start, end] = range(node);
    return point(radiusOf(node.rack), start + (end - start) * part);
  };
  const arcs = owners.flatMap((node) => {
    const radius = radiusOf(node.rack);
    const gap = Math.min(0.1, tokens.length * 0.003);
    const turn = `A${radius},${radius} 0 0 1`;
    const [x, y] = along(node, 0.5);
    const d = `M${along(node, gap)} ${turn} ${x},${y} ${turn} ${along(node, 1 - gap)}`;
    const mark = node.leader ? '★' : ({ Critical: '✕', Warning: '!' }[node.health] ?? '');
    const title = svg('title', {}, `${node.name}: ${node.state}, token ${ranges[tokens.indexOf(node.token)].end}`);
    return [
      svg('path', { d, class: `arc ${classes(node)}`, 'stroke-width': band * 0.8 }, title),
      svg('text', { x, y, class: 'mark' }, mark),
    ];
  });
  const copies = owners.flatMap((node) => {
    const donor = nodes.find((other) => other.name === node.copy?.donor);
    if (!donor) return [];
    const [cx, cy] = along(node, 0.35);
    const d = `M${along(donor, 0.35)} L${cx},${cy}`;
    return [svg('path', { d, class: 'copy' }), svg('circle', { cx, cy, r: 4, fill: 'currentColor' })];
  });
  const remotes = datacenters.flatMap(({ name, state }, index) => {
    const x = (400 * (index + 0.5)) / datacenters.length - 200;
    return [
      svg('path', { d: `M0,192 L${x},214`, class: 'rule' }),
      svg('circle', { cx: x, cy: 230, r: 13, class: `remote ${state.startsWith('reached') ? 'Healthy' : 'Warning'}` }),
      svg('text', { x, y: 257 }, name),
    ];
  });
  const short = (rack) => (rack.length > 7 ? `…${rack.slice(-6)}` : rack);
  const ready = `${nodes.filter((node) => node.ready).length}/${nodes.length}`;
  return svg(
    'svg',
    { viewBox: `-200 -200 400 ${remotes.length ? 470 : 400}`, role: 'img', 'aria-label': `${ready} nodes ready` },
    ...arcs, ...copies, ...remotes, ...(moving ? [move(moving, shareAt)] : []),
    ...racks.map((rack) => svg('text', { y: 2 - radiusOf(rack) }, short(rack))),
    svg('text', { y: -8, class: 'count' }, ready),
    svg('text', { y: 20 }, 'nodes ready'),
  );
}

// `series` maps two fields of the traffic to their labels. An unknown value leaves a gap in its line.
function chart(history, series, format) {
  const fields = Object.keys(series);
  const top = Math.max(0, ...history.flatMap(([, traffic]) => fields.map((field) => traffic[field] ?? 0)));
  const [start, end] = [history[0], history.at(-1)].map(([at]) => Date.parse(at));
  const line = (field) => history.map(([at, traffic], index) => {
    if (traffic[field] == null) return '';
    const x = 2 + (336 * (Date.parse(at) - start)) / (end - start || 1);
    const y = 90 - (74 * traffic[field]) / (top || 1);
    return `${history[index - 1]?.[1][field] == null ? 'M' : 'L'}${x},${y} h0`;
  }).join('');
  const tones = ['first', 'second'];
  const figure = (field, index) =>
    html('span', tones[index], html('b', '', format(history.at(-1)[1][field])), html('small', '', series[field]));
  return [
    html('div', 'figures', ...fields.map(figure)),
    svg(
      'svg', { viewBox: '0 0 340 108', 'aria-hidden': true },
      svg('path', { d: 'M0,16H340M0,53H340M0,90H340', class: 'rule' }),
      ...fields.map((field, index) => svg('path', { d: line(field), class: `series ${tones[index]}` })),
      svg('text', { y: 10 }, top ? format(top) : ''),
      svg('text', { y: 105 }, clock(start)),
      svg('text', { x: 340, y: 105, 'text-anchor': 'end' }, clock(end)),
    ),
  ];
}

function meter(label, usage) {
  const { percent, bytes } = usage ?? {};
  const bar = html('div', percent >= NEARLY_FULL_PERCENT ? 'Warning' : 'first');
  bar.style.width = `${percent ?? 0}%`;
  const unlimited = bytes == null ? '?' : `${Math.round(bytes / 2 ** 20)}Mi`;
  const amount = percent == null ? unlimited : `${percent}%`;
  return html('div', 'meter', html('small', '', label), html('div', 'track', bar), html('small', '', amount));
}

function nodeCard(node) {
  const state = node.leader && node.ready ? '★ Leader' : node.state;
  const facts = node.copy
    ? [html('small', '', `from ${node.copy.donor}, ${count(node.copy.secondsLeft)} s left`), meter('Copy', node.copy)]
    : [html('small', '', `${count(node.keys)} keys · lag ${count(node.lagEntries)}`)];
  return html(
    'div', `node ${classes(node)}`,
    html('div', 'title', html('span', '', node.name), html('span', 'state', state)),
    ...facts, meter('Memory', node.memory), meter('Disk', node.disk),
  );
}

// The times that can be restored, from the oldest to the present. Gaps stay grey.
function timeline(windows, now) {
  if (!windows.length) return [];
  const [start, end] = [windows[0].from, now].map(Date.parse);
  const percent = (at) => Math.min(100, (100 * (Date.parse(at) - start)) / Math.max(1, end - start));
  const tone = (open) => (open ? 'Healthy' : 'first');
  const bars = windows.map(({ from, until, open }) => {
    const bar = html('div', `period ${tone(open)}`);
    const right = open ? 100 : percent(until);
    Object.assign(bar.style, { right: `${(100 - right).toFixed(1)}%`, width: `${(right - percent(from)).toFixed(1)}%` });
    return bar;
  });
  return [
    html('h2', '', 'Times that can be restored'),
    html('div', 'track', ...bars),
    html('div', 'title', html('small', '', windows[0].from), html('small', '', 'now')),
    ...windows.map(({ from, until, open }) => html('p', tone(open), `${from} to ${open ? 'now' : until}`)),
  ];
}

function details(view) {
  const sections = {
    Nodes: view.troubles.nodes,
    'Last failover': view.lastFailover ? [view.lastFailover] : [],
    Size: view.rescale,
    Home: view.home ? [view.home] : [],
    'Local writes': view.localWrites,
    Datacenters: view.datacenters.map(({ name, nodes, state }) => `${name}${nodes === null ? '' : ` (${nodes} nodes)`}: ${state}`),
    Writes: [view.writes],
    'Lost writes': view.lostWrites,
    Access: [view.access],
    Backups: [view.backups],
    Operator: view.troubles.operator,
    'Gaps (?)': view.gaps,
  };
  return Object.entries(sections)
    .filter(([, lines]) => lines.length)
    .flatMap(([title, lines]) => [html('dt', '', title), ...lines.map((line) => html('dd', '', line))]);
}

function headline({ health, reason, message, runbook }) {
  document.getElementById('headline').className = health;
  document.title = `${reason} · ${document.getElementById('name').textContent}`;
  fill('headline', html('strong', '', reason), ' ', message, html('small', '', runbook ? `See ${runbook}` : ''));
}

function draw({ view, history }) {
  fill('name', view.name);
  fill('facts', [`namespace ${view.namespace}`, view.datacenter, view.storeRelease ?? view.store, view.phase ?? '?', view.consistency].join(' · '));
  fill('updated', `read-only · updated ${clock(history.at(-1)[0])}`);
  fill('ring', ring(view));
  fill('traffic', ...chart(history, { readsPerSecond: 'reads', writesPerSecond: 'writes' }, count));
  fill('latency', ...chart(history, { medianSeconds: 'median', p99Seconds: 'p99' }, time));
  const cards = (rack) => view.nodes.filter((node) => node.rack === rack).map(nodeCard);
  fill('racks', ...view.racks.map((rack) => html('section', '', html('h2', '', `Rack ${rack}`), ...cards(rack))));
  fill('timeline', ...timeline(view.windows, history.at(-1)[0]));
  fill('details', ...details(view));
  headline(view.headline);
}

async function refresh() {
  const picture = await fetch('picture.json', { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) })
    .then((response) => response.json())
    .catch(() => ({ error: 'kubectl dynomite ui does not answer: start it again' }));
  setTimeout(refresh, INTERVAL_MS);
  document.body.classList.toggle('outdated', Boolean(picture.error));
  if (picture.error) headline({ health: 'Warning', reason: 'Outdated', message: picture.error });
  else if (picture.view) draw(picture);
}

refresh();
