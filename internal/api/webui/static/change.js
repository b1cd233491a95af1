// One change of the cluster: what it says in a line, and the whole of it when it is chosen.
import { h, length, moment } from './dom.js';

// The parts of a change of owner, in their order, with what ends each.
export const phases = [
  ['detected_ms', 'detected', 'the old owner was judged lost'],
  ['elected_ms', 'elected', 'another was named'],
  ['waited_ms', 'waited', 'nobody else could still hold it'],
  ['bound_ms', 'bound', 'the addresses were on their devices'],
  ['announced_ms', 'announced', 'the network was told'],
];

// For these reasons the old owner was gone before another was named. Otherwise it served until it was told, and the first
// two phases are no part of the outage.
const lost = new Set(['owner-lost', 'not-open', 'owner-unfit', 'owner-gone']);

// parts are what an outage was made up of.
export function parts(e) {
  if (!e.phases) return [];
  const all = phases.filter(([key], i) => e.phases[key] !== undefined && (i >= 2 || e.from && lost.has(e.reason)))
    .map(([key, name, ends]) => ({ name, ends, ms: e.phases[key] }));
  const before = (e.outage_ms ?? 0) - all.reduce((sum, p) => sum + p.ms, 0);
  return before > 1 ? [{ name: 'before', ends: 'a node was found that could take it', ms: before }, ...all] : all;
}

// key says of two versions of an event that they are the same.
export const key = (e) => [e.index, e.kind, e.group ?? '', e.node ?? ''].join(' ');

export const isOwner = (e) => e.kind === 'owner' || e.kind === 'reopened';

// what says what happened in a few words.
export function what(e) {
  switch (e.kind) {
    case 'owner':
      return e.from === e.to ? `stays on ${e.to}` : `${e.from ?? 'nobody'} → ${e.to ?? 'nobody'}`;
    case 'reopened': return `${e.to} again`;
    case 'document': return `revision ${e.revision}`;
    case 'drain': return 'drained';
    case 'undrain': return 'no longer drained';
    case 'leader': return `leads, term ${e.term}`;
    default: return e.kind;
  }
}

export const subject = (e) => e.group ?? e.node ?? 'cluster';

// dark says for how long nobody held the group.
export const dark = (e) => e.outage_ms === undefined ? '' : `${length(e.outage_ms)} without an owner`;

// hurt reports whether a change was an outage, and no move that was planned.
export const hurt = (e) => e.outage_ms > 0 && (e.kind === 'reopened' || lost.has(e.reason));

// line is all of it in one line, for those who hear the page.
export const line = (e) => [moment(e.at), subject(e), what(e), e.reason, e.by && `by ${e.by}`, dark(e)].filter(Boolean).join(', ');

// shown is the whole of a change: cause, outage and phases.
export function shown(e, reasons, close, zoom) {
  const of = parts(e), total = of.reduce((sum, p) => sum + p.ms, 0);
  const box = h('div', {},
    h('div', { class: 'bar' },
      h('h3', {}, `${subject(e)}: ${what(e)}`),
      h('div', { class: 'tools' },
        isOwner(e) && e.outage_ms !== undefined ? h('button', { click: zoom }, 'Zoom to it') : '',
        h('button', { click: close, 'aria-label': 'Close' }, '×'))),
    h('dl', {},
      ...row('When', moment(e.at)),
      ...row('Cause', e.reason && (reasons[e.reason] ? `${reasons[e.reason]} (${e.reason})` : e.reason)),
      ...row('Asked for by', e.by),
      ...row('Outage', isOwner(e) && (dark(e) || outageUnknown(e)))));
  if (total > 0) {
    box.append(h('div', { class: 'phases', 'aria-hidden': 'true' }, ...of.map((p) => {
      const part = h('i', { class: `phase ${p.name}`, title: `${p.name} ${length(p.ms)}` });
      part.style.flexGrow = p.ms / total;
      return part;
    })));
    box.append(h('ol', { class: 'parts' }, ...of.map((p) =>
      h('li', {}, h('i', { class: `phase ${p.name}` }), h('b', {}, length(p.ms)), ` ${p.name}: until ${p.ends}`))));
  }
  return box;
}

const row = (name, value) => value ? [h('dt', {}, name), h('dd', {}, value)] : [];

function outageUnknown(e) {
  if (!e.from && e.kind === 'owner') return 'nobody had it before';
  if (!e.to) return 'nobody has it since';
  if (e.from === e.to) return 'none: the owner stayed';
  return 'not known: the new owner has not reported';
}
