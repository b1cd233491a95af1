// Entry point: subscribes to the node's live stream, stores its state and renders the page.
import { $, h, moment, prose, say, sync } from './dom.js';
import { dark, hurt, key, line, subject, what } from './change.js';
import { answered, cause, findings, groups, head, nodes, outside } from './tables.js';
import { Timeline } from './timeline.js';

const fewEvents = 20;
const patience = 2500; // milliseconds without a message before the node counts as unresponsive
const timeline = new Timeline();
const seen = {
  live: null, // the latest status message
  changes: new Map(), // by their keys
  reasons: {},
  ahead: 0, // offset of the node's clock from the browser's
  dark: new Map(), // when this page first saw the VIPs down, by group
  silent: '', // the error while the daemon's event loop does not respond
  heard: Date.now(), // when the last message arrived
  allEvents: false,
};

const now = () => Date.now() + seen.ahead;

function listen() {
  const source = new EventSource('v1/live');
  const on = (kind, take) => source.addEventListener(kind, (m) => { seen.heard = Date.now(); take(JSON.parse(m.data)); });
  on('status', (live) => {
    live.status.members ??= []; // of a node without a cluster
    live.status.vips ??= [];
    seen.live = live;
    seen.silent = '';
    seen.ahead = Date.parse(live.at) - Date.now();
    const unknown = new Set(live.unknown_groups);
    for (const v of live.status.vips) {
      v.unknown = unknown.has(v.name);
      if (answered(v)) seen.dark.delete(v.name); else if (!seen.dark.has(v.name)) seen.dark.set(v.name, now());
      v.dark = v.down_since ? Date.parse(v.down_since) : seen.dark.get(v.name);
    }
    draw();
  });
  on('leases', () => {}); // only shows that the node responds
  on('events', (e) => {
    say($('no-events'), e.error ? `The history is not available: ${e.error}` : '');
    if (!e.after) seen.changes.clear();
    for (const one of e.events ?? []) {
      // Earlier releases stored the removals of `quorate recover` without a time.
      if (!one.at.startsWith('0001')) seen.changes.set(key(one), one);
    }
    Object.assign(seen.reasons, e.reasons);
    draw();
  });
  on('silent', ({ error }) => { seen.silent = error; first(); });
  source.onerror = () => {
    if (source.readyState === EventSource.CLOSED) setTimeout(listen, 2000); // the browser does not retry a rejected stream
  };
}

// first renders the headline: the verdict, the state of the VIPs, and the most severe finding.
function first() {
  const quiet = Date.now() - seen.heard, { live } = seen;
  const node = live?.status.node ?? location.host;
  const before = live ? ` Showing the state at ${moment(live.at, 0)}.` : '';
  const outdated = quiet > patience || seen.silent !== '';
  document.body.classList.toggle('old', outdated);
  cause(outdated ? null : live);
  if (quiet > patience) {
    head('no-data', 'no answer', `no data from ${node} for ${Math.round(quiet / 1000)} s`, `run quorate status on another node, and on ${node} to check whether its daemon is running`,
      `Reconnecting automatically.${before}`);
  } else if (seen.silent) {
    head('silent', 'no answer', `the daemon on ${node} is running but does not respond`, `run quorate status on another node, and check the daemon's log on ${node}`, `${seen.silent}.${before}`);
  } else if (live) {
    const [worst] = live.findings;
    head([live.verdict, worst?.id, worst?.group, live.headline].join(' '), live.verdict, live.headline ?? live.what,
      live.do ?? '', live.basis, live.headline && worst?.what);
  }
}

function draw() {
  first();
  const { live } = seen;
  if (!live) return;
  const changes = [...seen.changes.values()].sort((a, b) => a.index - b.index);
  findings(live);
  groups(live.status, $('find').value.trim().toLowerCase());
  nodes(live.status, live.unhealthy_nodes ?? []);
  outside(live.status, live.outside);
  timeline.set(live.status, changes, seen.reasons, now());
  events(changes);
  say($('from'), `Served by ${live.status.node}. Times are in your browser's time zone.`);
}

// events renders the event list, newest first.
function events(changes) {
  const latest = changes.toReversed(), some = seen.allEvents ? latest : latest.slice(0, fewEvents);
  sync($('events'), some, key, (e) => [e, timeline.chosen === key(e)], (e) =>
    h('li', {}, h('button', { class: 'event', 'aria-label': line(e), 'aria-pressed': timeline.chosen === key(e), click: () => choose(e) },
      h('time', { class: 'soft' }, moment(e.at)), h('b', {}, subject(e)), h('span', {}, ...prose(what(e))),
      h('span', { class: 'soft' }, e.by ? `by ${e.by}` : e.reason ?? ''), h('span', { class: hurt(e) ? 'dark hurt' : 'dark' }, dark(e)))));
  say($('more-events'), latest.length > fewEvents ? (seen.allEvents ? 'Show fewer' : `Show all ${latest.length}`) : '');
}

function choose(e) {
  timeline.choose(e);
  draw();
  $('change').scrollIntoView({ block: 'nearest' });
}

$('more-events').onclick = () => { seen.allEvents = !seen.allEvents; draw(); };
$('find').oninput = draw;
setInterval(first, 1000);
listen();
