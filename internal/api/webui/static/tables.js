// Renders the page's lists: findings, groups, nodes and external VRRP routers.
import { $, h, moment, plain, prose, say, sync } from './dom.js';

// colours gives each node one of the seven colours, by the order of the names.
export function colours(status) {
  const names = status.members.map((m) => m.name).sort();
  return (name) => names.includes(name) ? `n${names.indexOf(name) % 7}` : 'none';
}

export const chip = (name, colour) => h('span', { class: `chip ${colour(name)}` }, name);

// head renders the headline. topic identifies what it reports, regardless of the wording. reason is
// only announced to screen readers; the function cause displays it.
export function head(topic, grade, what, todo, basis, reason) {
  $('head').dataset.grade = grade;
  say($('grade'), grade.toUpperCase());
  say($('what'), what);
  say($('basis'), basis);
  say($('do'), todo && `Fix: ${todo}`);
  document.title = `${grade.toUpperCase()}: ${plain(what)}`;
  // Notify screen readers of a new topic only, because the numbers in a message change every second.
  if ($('said').dataset.topic !== topic) $('said').textContent = `${grade}: ${plain(reason ? `${what}. ${reason}` : what)}`;
  $('said').dataset.topic = topic;
}

// manualLink shows the ID of a finding, as a link to its section of the manual.
function manualLink(live, f) {
  const href = f.page && live.manual_url + f.page;
  return h('a', { class: 'finding-id', href, title: f.page, target: '_blank', rel: 'noreferrer' }, `[${f.id}]`);
}

const consequences = (f) => (f.consequences ?? []).map((text) => h('p', { class: 'soft consequence' }, ...prose(`consequence: ${text}`)));

// lesser returns the findings after the first, except those that another explains.
const lesser = (live) => live.findings.slice(1).filter((f) => !f.caused_by?.length);

// cause shows the first finding under the headline, or nothing if live is null.
export function cause(live) {
  const more = live ? lesser(live).length : 0;
  sync($('cause'), live?.findings.slice(0, 1) ?? [], (f) => f.id, (f) => [f, more], (f) => {
    // Without a headline, the finding's message has taken its place.
    const line = live.headline
      ? [...prose(f.what), ' ', manualLink(live, f), more ? h('a', { class: 'more', href: '#findings' }, `and ${more} more below`) : '']
      : [manualLink(live, f)];
    return h('div', {}, h('p', { class: 'message' }, ...line), ...consequences(f));
  });
}

// findings lists the findings that the headline does not show.
export function findings(live) {
  const more = lesser(live);
  $('findings').hidden = more.length === 0;
  sync($('finding-list'), more, (f) => String(more.indexOf(f)), (f) => f, (f) =>
    h('li', {}, h('b', { class: `grade ${f.grade}` }, f.grade), ' ', ...prose(f.what), ' ', manualLink(live, f),
      ...consequences(f), f.do ? h('p', {}, ...prose(`Fix: ${f.do}`)) : ''));
}

// answered reports whether any node serves a group, as far as this node knows.
export const answered = (v) => v.open || v.unknown || v.state === 'active';

// condition returns the label that a group gets unless it is known to be healthy, with the style of
// the label and of the row.
function condition(v) {
  if (!answered(v)) return { label: 'VIP down', style: 'bad', row: 'dark' };
  if (v.unknown) return { label: 'state unknown', style: 'soft', row: 'unknown' };
  if (v.owner_failing) return { label: 'unhealthy', style: 'bad', row: 'dark' };
  return undefined;
}

// since says when a group got its owner, or when its outage began. It is empty if that is unknown.
function since(v) {
  if (!answered(v)) return v.down_since ? `down since ${moment(v.down_since, 0)}` : '';
  if (!v.since) return '';
  return `since ${moment(v.since, 0)}${v.reason ? ` (${v.reason})` : ''}`;
}

// problems describes a group's problems, each with the node on which it occurs. The group's own
// fields describe the node that serves this page, which need not be the owner.
function problems(status, v) {
  const failsCheck = (m) => m.unfit?.['check-failed']?.includes(v.name);
  const texts = new Map(); // by node; a failing owner comes first
  const failing = 'a health check is failing';
  if (v.owner_failing) texts.set(v.owner || status.node, failing);
  if (v.problem) texts.set(status.node, v.problem);
  for (const m of status.members.filter((m) => m.name !== status.node && failsCheck(m))) texts.set(m.name, failing);
  return [...hookProblems(status, v), ...[...texts].map(([node, text]) => `On ${node}: ${text}`)];
}

// hookProblems describes the hooks of a group that have failed, or that its owner waits for.
function hookProblems(status, v) {
  const owner = v.owner || status.node;
  return [
    v.waiting_for && `On ${owner}: waiting for ${v.waiting_for}`,
    v.start_failed && `On ${owner}: the before_active hook failed`,
    v.hook_failed && `On ${owner}: the active hook failed: ${v.hook_failed}`,
    ...(v.stop_hooks_failed ?? []).map((f) => `On ${f.node}: the ${f.hook} hook failed, so the service may still be running: ${f.error}`),
  ].filter(Boolean);
}

// forecast says what happens to a served group if its owner fails.
function forecast(v) {
  if (!v.forecast || !v.open) return '';
  const { result, successors = [], reason } = v.forecast.if_fails;
  const takesOver = `${successors.join(' or ')} takes over`;
  const outcome = { healthy: takesOver, unhealthy: `${takesOver}, but ${reason}`, down: `the VIPs go down: ${reason}` }[result];
  const lowered = v.forecast.lowered_on ? ` A weighted health check or interface fails on ${v.forecast.lowered_on.join(', ')}.` : '';
  return `If ${v.owner} fails, ${outcome ?? `the outcome is unknown: ${reason}`}.${lowered}`;
}

// isAtRisk reports whether a fault, and not the operator's choice, would spoil a group's failover.
const isAtRisk = (v) => ['down', 'unhealthy'].includes(v.forecast?.if_fails.result) && !v.forecast.if_fails.by_design;

// lease says whether the owner has a lease. It omits the remaining time, which would look like a
// countdown to a failure although the lease is renewed continuously.
function lease(v) {
  if (v.without_proof) return 'no lease';
  if (v.unknown) return 'lease unknown';
  if (v.lease_remaining_ms > 0 || v.noted_ms > 0) return 'lease valid';
  return answered(v) ? '' : 'no lease'; // only the owner and the voters see a lease
}

export function groups(status, find) {
  const colour = colours(status), alone = status.election === 'vrrp';
  const wanted = status.vips.filter((v) => [v.name, v.owner, ...v.addresses].some((t) => t.toLowerCase().includes(find)));
  const bad = (v) => !condition(v) && problems(status, v).length === 0 && !v.without_proof ? 1 : 0;
  wanted.sort((a, b) => bad(a) - bad(b) || (a.name < b.name ? -1 : 1));
  const empty = status.formation ? 'The groups and nodes are listed once this node has a quorum.' : 'No groups.';
  say($('no-groups'), status.vips.length ? '' : empty);
  $('find').hidden = status.vips.length < 8;
  const shown = (v) => [v.addresses, v.owner, v.state, condition(v), problems(status, v), v.without_proof, lease(v), since(v), forecast(v), isAtRisk(v), colour(v.owner)];
  const label = (c) => c && h('b', { class: c.style }, ` ${c.label}`);
  sync($('groups'), wanted, (v) => v.name, shown, (v) => h('li', { class: `group ${condition(v)?.row ?? ''}` },
    h('b', {}, v.name),
    h('span', { class: 'soft addresses' }, v.addresses.join(', ')),
    alone ? h('span', {}, `${v.state} here`)
      : h('span', {}, v.owner ? chip(v.owner, colour) : 'nobody', label(condition(v))),
    alone ? '' : h('span', { class: 'soft lease' }, lease(v)),
    since(v) && h('span', { class: 'soft since' }, since(v)),
    forecast(v) && h('p', { class: `forecast ${isAtRisk(v) ? 'risk' : 'soft'}` }, ...prose(forecast(v))),
    v.without_proof ? h('p', { class: 'bad' }, `Held on ${status.node} without quorum: another node may hold it too.`) : '',
    ...problems(status, v).map((text) => h('p', { class: 'bad' }, ...prose(text)))));
}

// path shows a node's address on one of two networks, and the state of the path to it.
function path(p) {
  const faulty = p.state !== 'up' && p.state !== 'unknown';
  return h('div', {}, `${p.address} `, faulty ? h('b', { class: 'bad' }, p.state) : p.state);
}

// nodes lists the members. unhealthy names those on which a health check fails.
export function nodes(status, unhealthy) {
  const colour = colours(status);
  $('nodes').parentNode.hidden = status.members.length === 0;
  const owns = (m) => status.vips.filter((v) => v.owner === m.name).length;
  const inputs = (m) => [m, owns(m), unhealthy.includes(m.name), status.leader, colour(m.name), status.node]
    .map((x) => x.applied ? { ...x, applied: 0 } : x);
  sync($('nodes'), status.members, (m) => m.name, inputs, (m) =>
    h('li', { class: m.alive ? '' : 'dark' }, chip(m.name, colour),
      h('span', { class: 'soft' }, ...(m.paths ? m.paths.map(path) : [m.address])),
      h('span', {}, m.alive ? 'alive' : h('b', { class: 'bad' }, 'unreachable'),
        ...(unhealthy.includes(m.name) ? [', ', h('b', { class: 'bad' }, 'unhealthy')] : []),
        m.name === status.leader ? ', leader' : '', m.voter ? '' : ', no vote', m.role === 'witness' ? ', witness' : '',
        m.alive && !m.ready ? ', not ready' : '', m.drained ? ', drained' : '', m.name === status.node ? ', this node' : ''),
      h('span', { class: 'soft' }, `${owns(m)} ${owns(m) === 1 ? 'group' : 'groups'}`)));
}

// outside lists the external VRRP routers. The section is hidden unless VRRP is in use.
export function outside(status, all) {
  $('vrrp').hidden = all.length === 0 && !status.vips.some((v) => v.vrrp);
  $('outside-none').hidden = all.length > 0;
  const priority = (r) => r.priority === undefined ? '' : `, priority ${r.priority}`;
  sync($('outside'), all, (r) => [r.device, r.family, r.vrid, r.address, r.version].join(' '),
    (r) => [r.speaking, r.priority, r.addresses, r.differences, r.last_refusal?.reason], (r) =>
      h('li', {}, h('b', {}, r.address), h('span', { class: 'soft' }, `${r.device}, router id ${r.vrid}`),
        h('span', {}, r.speaking ? 'active' : 'silent', priority(r)),
        h('span', { class: 'soft' }, (r.addresses ?? []).join(', ')),
        ...(r.differences ?? []).map((d) => h('p', { class: d.breaks ? 'bad' : 'soft' },
          `${d.group}: ${d.field} is ${d.there} on that router and ${d.here} on this node. `, ...prose(d.advice ?? ''))),
        r.last_refusal ? h('p', { class: 'bad' }, 'rejected: ', ...prose(r.last_refusal.text)) : ''));
}
