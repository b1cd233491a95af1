// The page's beginning: it listens to the node, keeps what it hears, and has everything shown.
import { $, h, moment, say, sync } from './dom.js';
import { dark, hurt, key, line, subject, what } from './change.js';
import { answered, findings, groups, head, margins, nodes, outside } from './tables.js';
import { Timeline } from './timeline.js';

const fewEvents = 20;
const patience = 2500; // with a node that sends something five times a second, in milliseconds
const timeline = new Timeline();
const seen = {
  live: null, // the last status, with what to make of it
  leases: {}, // by group, what is left in milliseconds
  changes: new Map(), // by their keys
  reasons: {},
  ahead: 0, // of the node's clock before this browser's
  dark: new Map(), // by group, since when nobody answers
  silent: '', // why the daemon's loop does not answer
  heard: Date.now(), // when anything came last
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
    seen.leases = Object.fromEntries(live.status.vips.map((v) => [v.name, Math.max(v.lease_remaining_ms, v.noted_ms ?? 0)]));
    for (const v of live.status.vips) {
      if (answered(v)) seen.dark.delete(v.name); else if (!seen.dark.has(v.name)) seen.dark.set(v.name, now());
      v.dark = seen.dark.get(v.name);
    }
    draw();
  });
  on('leases', (leases) => {
    seen.leases = leases;
    margins(leases, seen.live.status.lease_ms);
  });
  on('events', (e) => {
    say($('no-events'), e.error ? `There is no history here: ${e.error}` : '');
    if (!e.after) seen.changes.clear();
    for (const one of e.events ?? []) seen.changes.set(key(one), one);
    Object.assign(seen.reasons, e.reasons);
    draw();
  });
  on('silent', ({ error }) => { seen.silent = error; first(); });
  source.onerror = () => {
    if (source.readyState === EventSource.CLOSED) setTimeout(listen, 2000); // it was refused, and does not try again itself
  };
}

// first is the line for who was woken: whether something is wrong, and what.
function first() {
  const quiet = Date.now() - seen.heard, { live } = seen;
  const node = live?.status.node ?? location.host;
  const before = live ? ` What follows is from ${moment(live.at, 0)}.` : '';
  document.body.classList.toggle('old', quiet > patience || seen.silent !== '');
  if (quiet > patience) {
    head('no answer', `${node} has said nothing for ${Math.round(quiet / 1000)} s`, `run quorate status on another node; on ${node} it says whether the daemon runs`,
      `This page tries again by itself.${before}`);
  } else if (seen.silent) {
    head('no answer', `the daemon on ${node} is there and does not answer`, `run quorate status on another node; the daemon's log on ${node} says more`, `${seen.silent}.${before}`);
  } else if (live) {
    head(live.verdict, live.what, live.do ?? '', live.basis);
  }
}

function draw() {
  first();
  const { live } = seen;
  if (!live) return;
  const changes = [...seen.changes.values()].sort((a, b) => a.index - b.index);
  findings(live.findings);
  groups(live.status, seen.leases, $('find').value.trim().toLowerCase());
  nodes(live.status);
  outside(live.outside);
  timeline.set(live.status, changes, seen.reasons, now());
  events(changes);
  say($('from'), `Seen from ${live.status.node}; times are those of this browser's zone.`);
}

// events lists what happened, the latest first.
function events(changes) {
  const latest = changes.toReversed(), some = seen.allEvents ? latest : latest.slice(0, fewEvents);
  sync($('events'), some, key, (e) => [e, timeline.chosen === key(e)], (e) =>
    h('li', {}, h('button', { class: 'event', 'aria-label': line(e), 'aria-pressed': timeline.chosen === key(e), click: () => choose(e) },
      h('time', { class: 'soft' }, moment(e.at)), h('b', {}, subject(e)), h('span', {}, what(e)),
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
