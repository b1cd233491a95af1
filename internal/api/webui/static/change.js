// Formats a cluster event, as a one-line summary and in detail.
import { h, length, moment, plain, prose } from './dom.js';

// The phases of an owner change, in order, with the condition that ends each.
export const phases = [
  ['detected_ms', 'detected', 'the previous owner was declared lost'],
  ['elected_ms', 'elected', 'a new owner was assigned'],
  ['waited_ms', 'waited', 'the previous lease had expired'],
  ['stopped_ms', 'stopped', 'the wait for the service to stop on the previous owner ended'],
  ['started_ms', 'started', 'the before_active hook had succeeded'],
  ['bound_ms', 'bound', 'the VIPs were added to the interface'],
  ['announced_ms', 'announced', 'the first announcement was sent'],
];

// With these reasons, the previous owner had stopped serving before the new one was assigned. With
// any other, it served until the assignment, so the first two phases are not part of the outage.
const lost = new Set(['owner-lost', 'not-open', 'owner-unfit', 'owner-gone', 'no-lan', 'start-failed']);

// Why a new owner started the service although it may not have stopped elsewhere, by stop_outcome.
const unstopped = {
  'hook-failed': "the previous owner's hook failed",
  'hook-timed-out': "the previous owner's hook timed out",
  'unconfirmed': 'the previous owner did not confirm it',
  'node-lost': 'the previous owner was lost',
};

// parts returns the phases that make up an outage.
export function parts(e) {
  if (!e.phases) return [];
  const all = phases.filter(([key], i) => e.phases[key] !== undefined && (i >= 2 || e.from && lost.has(e.reason)))
    .map(([key, name, ends]) => ({ name, ends, ms: e.phases[key] }));
  const before = (e.outage_ms ?? e.outage_at_least_ms ?? 0) - all.reduce((sum, p) => sum + p.ms, 0);
  return before > 1 ? [{ name: 'before', ends: 'an eligible node was available', ms: before }, ...all] : all;
}

// key identifies an event across updates.
export const key = (e) => [e.index, e.kind, e.group ?? '', e.node ?? '', e.hook ?? ''].join(' ');

export const isOwner = (e) => e.kind === 'owner' || e.kind === 'reopened';

// what summarizes an event.
export function what(e) {
  switch (e.kind) {
    case 'owner':
      return e.from === e.to ? `stays on ${e.to}` : `${e.from ?? 'nobody'} → ${e.to ?? 'nobody'}`;
    case 'reopened': return `${e.to} again`;
    case 'hook-failed': return `${e.hook} hook failed on ${e.node}`;
    case 'hook-succeeded': return `${e.hook} hook succeeded on ${e.node}`;
    case 'unhealthy': return `check failed: ${e.health.message}`;
    case 'healthy': return `check passed: ${e.health.message}`;
    case 'document': return `revision ${e.revision}`;
    case 'drain': return 'drained';
    case 'undrain': return 'no longer drained';
    case 'leader': return `leads, term ${e.term}`;
    default: return e.kind;
  }
}

export const subject = (e) => e.group ?? e.node ?? 'cluster';

// dark describes how long the group had no owner.
export function dark(e) {
  if (e.outage_ms !== undefined) return `${length(e.outage_ms)} without an owner`;
  if (e.outage_at_least_ms !== undefined) return `at least ${length(e.outage_at_least_ms)} without an owner`;
  return startUnknown(e) ? 'down for an unknown time' : '';
}

// startUnknown reports whether an event ends an outage whose start no node recorded.
export const startUnknown = (e) => e.outage_at_least_ms !== undefined || e.kind === 'reopened' && e.outage_ms === undefined;

// hurt reports whether a change caused an unplanned outage.
export const hurt = (e) => startUnknown(e) || e.outage_ms > 0 && (e.kind === 'reopened' || lost.has(e.reason));

// line describes an event in one line, for screen readers.
export const line = (e) => plain([moment(e.at), subject(e), what(e), e.reason, e.by && `by ${e.by}`, dark(e), e.cause?.message]
  .filter(Boolean).join(', '));

// shown renders the details of a change: cause, outage and phases.
export function shown(e, reasons, close, zoom) {
  const of = parts(e), total = of.reduce((sum, p) => sum + p.ms, 0);
  const describe = (reason) => reason && (reasons[reason] ? `${reasons[reason]} (${reason})` : reason);
  const box = h('div', {},
    h('div', { class: 'bar' },
      h('h3', {}, `${subject(e)}: `, ...prose(what(e))),
      h('div', { class: 'tools' },
        isOwner(e) && e.outage_ms !== undefined ? h('button', { click: zoom }, 'Zoom to outage') : '',
        h('button', { click: close, 'aria-label': 'Close' }, '×'))),
    h('dl', {},
      ...row('When', moment(e.at)),
      ...row('Cause', describe(e.reason)),
      ...row(`Released by ${e.from}`, describe(e.release_reason)),
      ...row('Explanation', e.cause?.message),
      ...row('Requested by', e.by),
      ...row('Error', e.error),
      ...row('Service', unstopped[e.stop_outcome] && `may not have stopped: ${unstopped[e.stop_outcome]}`),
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

const row = (name, value) => value ? [h('dt', {}, name), h('dd', {}, ...prose(value))] : [];

function outageUnknown(e) {
  if (!e.from && e.kind === 'owner') return 'the group had no previous owner';
  if (!e.to) return 'the group was left without an owner';
  if (e.from === e.to) return 'none: the owner stayed';
  if (e.start_unconfirmed) return 'unknown: no report that the before_active hook succeeded';
  return 'unknown: the new owner has not reported its timings';
}
