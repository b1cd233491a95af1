// The ownership timeline: one lane per group, with a button for each change.
import { $, h, length, moment, say, sync } from './dom.js';
import { dark, hurt, isOwner, key, line, parts, shown, startUnknown, subject } from './change.js';
import { answered, colours } from './tables.js';

const fewLanes = 12;
const markSpacing = 36; // pixels; closer changes share a marker, so that counters cannot overlap
const maxCount = 99; // the highest number that fits a counter
const least = 20, most = 400 * 86_400_000; // of the time that is shown, in milliseconds

export class Timeline {
  span = 0; // what is shown, in milliseconds; 0: not chosen yet
  to = 0; // its end, by the clock of the node; 0: now
  all = false; // all lanes
  chosen = ''; // the key of a change
  changes = []; // oldest first
  reasons = {};

  constructor() {
    for (const b of document.querySelectorAll('[data-span]')) b.onclick = () => this.show(Number(b.dataset.span) || this.age(), 0);
    $('in').onclick = () => this.zoom(0.4);
    $('out').onclick = () => this.zoom(2.5);
    $('now').onclick = () => this.show(this.span, 0);
    $('earlier').onclick = () => this.step(-1);
    $('later').onclick = () => this.step(1);
    $('more-lanes').onclick = () => { this.all = !this.all; this.draw(); };
    const lanes = $('lanes');
    lanes.onkeydown = (e) => this.typed(e);
    lanes.addEventListener('wheel', (e) => {
      if (!e.ctrlKey && !e.metaKey) return; // that is for the page
      e.preventDefault();
      this.zoom(Math.exp(e.deltaY / 200), this.at(e.clientX));
    }, { passive: false });
    lanes.onpointerdown = (e) => this.drag(e);
    addEventListener('resize', () => this.draw());
  }

  // set takes what is known now. now is the clock of the node.
  set(status, changes, reasons, now) {
    Object.assign(this, { status, changes, reasons, now });
    if (!this.span && changes.length) this.span = Math.min(Math.max(this.age(), 60_000), 3_600_000);
    this.draw();
  }

  age() { return this.changes.length ? Math.max((this.now - Date.parse(this.changes[0].at)) * 1.05, 1000) : 3_600_000; }
  end() { return this.to || this.now; }

  show(span, to) {
    this.span = Math.min(Math.max(span, least), most);
    this.to = to >= this.now ? 0 : to;
    this.draw();
  }

  // zoom keeps an instant where it is: the chosen change, or else the middle; at the end of time, that.
  zoom(by, at) {
    const c = this.changes.find((e) => key(e) === this.chosen), from = this.end() - this.span;
    at ??= c && Date.parse(c.at) > from && Date.parse(c.at) < this.end() ? Date.parse(c.at) : this.to ? this.to - this.span / 2 : this.now;
    const span = Math.min(Math.max(this.span * by, least), most);
    this.show(span, at + (this.end() - at) * span / this.span);
  }

  typed(e) {
    const keys = {
      '+': () => this.zoom(0.4), '=': () => this.zoom(0.4), '-': () => this.zoom(2.5), End: () => this.show(this.span, 0),
      ArrowLeft: () => this.show(this.span, this.end() - this.span / 4), ArrowRight: () => this.show(this.span, this.end() + this.span / 4),
    };
    if (!keys[e.key] || e.ctrlKey || e.altKey || e.metaKey) return;
    e.preventDefault();
    keys[e.key]();
  }

  // at is the instant at a place on the screen.
  at(x) {
    const track = $('lanes').querySelector('.track').getBoundingClientRect();
    return this.end() - this.span * (track.right - x) / track.width;
  }

  drag(down) {
    if (down.target.closest('button') || !down.target.closest('.track')) return;
    const end = this.end(), from = this.at(down.clientX);
    const perPixel = from - this.at(down.clientX - 1);
    const move = (e) => this.show(this.span, end - (e.clientX - down.clientX) * perPixel);
    const up = () => { removeEventListener('pointermove', move); removeEventListener('pointerup', up); removeEventListener('pointercancel', up); };
    addEventListener('pointermove', move);
    addEventListener('pointerup', up);
    addEventListener('pointercancel', up);
  }

  // step chooses the change before or after the chosen one.
  step(by) {
    const of = this.changes.filter(isOwner), i = of.findIndex((e) => key(e) === this.chosen);
    const next = of[i < 0 ? of.length - 1 : i + by];
    if (next) this.choose(next);
  }

  choose(e) {
    this.chosen = key(e);
    const at = Date.parse(e.at);
    if (at < this.end() - this.span || at > this.end()) this.show(this.span, at + this.span / 2);
    this.draw();
  }

  // close up shows a change so large that its phases can be told apart.
  closeUp(e) {
    const [from, to] = gap(e);
    this.show((to - from) * 2 || 1000, to + (to - from) / 2);
  }

  draw() {
    if (!this.status) return;
    // No track exists before the first drawing, but a track takes more than half of a lane.
    this.trackWidth = $('lanes').querySelector('.track')?.clientWidth ?? $('lanes').clientWidth / 2;
    const lanes = this.lanes(), colour = colours(this.status);
    sync($('lanes'), [...lanes, { name: '', axis: true }], (l) => l.name, (l) => this.picture(l, colour), (l) => this.lane(l, colour));
    const groups = this.status.vips.length;
    say($('more-lanes'), groups > fewLanes ? (this.all ? 'Show fewer' : `Show all ${groups} groups`) : '');
    const last = this.changes.findLast(isOwner), inside = this.changes.some((e) => isOwner(e) && this.inside(e));
    say($('quiet'), last && !inside ? `No owner changes in this period. The last one was at ${moment(last.at, 0)}.` : '');
    for (const b of document.querySelectorAll('[data-span]')) b.setAttribute('aria-pressed', !this.to && Number(b.dataset.span) === this.span);
    $('now').disabled = !this.to;
    this.detail();
  }

  inside(e) { const [from, to] = gap(e); return to >= this.end() - this.span && from <= this.end(); }

  // lanes are those to be drawn: all, or those with a trouble or a change first, in the order of their names.
  lanes() {
    const rank = (v) => answered(v) ? (this.changes.some((e) => e.group === v.name && this.inside(e)) ? 1 : 2) : 0;
    let vips = this.status.vips.map((v) => ({ v, rank: this.all ? 0 : rank(v) }));
    if (!this.all && vips.length > fewLanes) vips = vips.sort((a, b) => a.rank - b.rank).slice(0, fewLanes);
    vips.sort((a, b) => a.v.name < b.v.name ? -1 : 1);
    const others = this.changes.filter((e) => !isOwner(e));
    return [...vips.map(({ v }) => ({ name: v.name, vip: v, changes: this.changes.filter((e) => e.group === v.name && isOwner(e)) })),
      { name: ' cluster', changes: others }];
  }

  // picture is what of a lane would be seen: pieces with their places, in parts of the width.
  picture(lane) {
    const from = this.end() - this.span, x = (t) => (Math.min(Math.max(t, from), this.end()) - from) / this.span * 100;
    const round = (v) => Math.round(v * 100) / 100, out = { bars: [], marks: [], ticks: [] };
    const bar = (kind, a, b, text, title) => {
      if (b > from && a < this.end()) out.bars.push({ kind, x: round(x(a)), w: round(x(b) - x(a)), text, title });
    };
    if (lane.axis) {
      const step = steps.find((s) => this.span / s <= (innerWidth < 700 ? 3 : 8)) ?? steps.at(-1);
      const zone = new Date(from).getTimezoneOffset() * 60_000;
      for (let t = Math.ceil((from - zone) / step) * step + zone; t <= this.end(); t += step) {
        out.ticks.push({ x: round(x(t)), text: step >= 86_400_000 ? moment(t, -1).split(' ')[0] : clock(t, step) });
      }
      return out;
    }
    if (lane.vip) this.owners(lane, bar);
    for (const e of lane.changes.filter((e) => this.inside(e))) {
      const at = round(x(gap(e)[1])), last = out.marks.at(-1);
      const touchesLast = last && (at - last.x) / 100 * this.trackWidth < markSpacing;
      if (touchesLast) last.all.push(key(e)); else out.marks.push({ x: at, all: [key(e)] });
    }
    for (const m of out.marks) {
      m.chosen = m.all.includes(this.chosen);
      m.hurt = lane.changes.some((e) => m.all.includes(key(e)) && hurt(e));
    }
    return out;
  }

  // owners draws the periods in which each node owned a group, and the outages between them.
  owners({ vip, changes }, bar) {
    const first = changes[0];
    if (!first && vip.since) bar(vip.owner, Date.parse(vip.since), this.now, vip.owner, vip.owner);
    // An owner's period ends with the next change. If that change ends an outage with an unknown
    // start, the owner is not known to have held the group for any particular part of the period.
    const held = (owner, since, next, title) => {
      const until = next ? gap(next)[0] : this.now;
      if (next && startUnknown(next)) bar('gap unknown', since, until, `${owner}, then down`, `${title}, then down since an unknown time`);
      else if (!next && vip.unknown) bar('gap unknown', since, until, `${owner}, now unknown`, `${title}; this node cannot tell who holds the VIPs now`);
      else bar(owner, since, until, owner, title);
    };
    if (first?.from) held(first.from, 0, first, first.from);
    changes.forEach((e, i) => {
      const [from, to] = gap(e), next = changes[i + 1], until = next ? gap(next)[0] : this.now;
      if (e.to) held(e.to, to, next, `${e.to} from ${moment(e.at)}`);
      else bar('gap', to, until, 'no owner', 'no node is eligible');
      let at = from;
      for (const p of to > from ? parts(e) : []) {
        bar(`gap phase ${p.name}`, at, at += p.ms, p.name, `${p.name} ${length(p.ms)}`);
      }
      if (to > from && at === from) bar('gap', from, to, '', dark(e));
    });
    if (vip.dark) bar('gap', vip.dark, this.now, 'VIP down', `VIP down since ${vip.down_since ? moment(vip.dark, 0) : 'an unknown time'}`);
  }

  lane(lane, colour) {
    const { bars, marks, ticks } = this.picture(lane), track = h('div', { class: 'track' });
    const place = (e, x, w) => { e.style.left = `${x}%`; if (w !== undefined) e.style.width = `${w}%`; track.append(e); };
    for (const b of bars) {
      place(h('i', { class: b.kind.startsWith('gap') ? b.kind : `held ${colour(b.kind)}`, title: b.title }, b.w > 4 ? b.text : ''), b.x, b.w);
    }
    for (const m of marks) {
      const of = m.all.map((k) => this.changes.find((e) => key(e) === k)), one = of.at(-1);
      const label = of.length === 1 ? line(one) : `${of.length} changes of ${subject(one)} until ${moment(one.at)}: zoom in`;
      const count = of.length > maxCount ? `×${maxCount}+` : `×${of.length}`;
      const counter = of.length > 1 ? h('span', { class: 'count' }, count) : '';
      place(h('button', { class: m.hurt ? 'mark hurt' : 'mark', 'aria-label': label, title: label, 'aria-pressed': m.chosen, click: () => this.picked(of) }, counter), m.x);
    }
    for (const t of ticks) place(h('span', { class: 'tick' }, t.text), t.x);
    return h('div', { class: lane.axis ? 'lane axis' : 'lane' }, h('span', { class: 'name' }, lane.name.trim()), track);
  }

  // picked chooses a change; of several that are drawn as one, it zooms in on them.
  picked(of) {
    const [from, to] = [gap(of[0])[0], gap(of.at(-1))[1]];
    if (of.length > 1 && to - from > least) this.show((to - from) * 1.5, to + (to - from) / 4);
    this.choose(of.at(-1));
  }

  detail() {
    const e = this.changes.find((c) => key(c) === this.chosen);
    $('change').hidden = !e;
    sync($('change'), e ? [e] : [], key, (c) => [c, this.reasons[c.reason]], (c) =>
      shown(c, this.reasons, () => { this.chosen = ''; this.draw(); $('lanes').focus(); }, () => this.closeUp(c)));
  }
}

// gap is from when to when nobody held a group, by the clock of who proposed the change: the phases before the proposal
// count back from it.
function gap(e) {
  const at = Date.parse(e.at), outage = e.outage_ms ?? e.outage_at_least_ms;
  if (!outage) return [at, at];
  if (e.kind === 'reopened') return [at - outage, at];
  const after = ['waited_ms', 'stopped_ms', 'started_ms', 'bound_ms', 'announced_ms'].reduce((sum, k) => sum + (e.phases?.[k] ?? 0), 0);
  return [at + after - outage, at + after];
}

const second = 1000, minute = 60 * second, hour = 60 * minute, day = 24 * hour;
const steps = [1, 2, 5, 10, 20, 50, 100, 200, 500, second, 2 * second, 5 * second, 10 * second, 30 * second, minute, 2 * minute, 5 * minute,
  10 * minute, 30 * minute, hour, 3 * hour, 6 * hour, 12 * hour, day, 2 * day, 7 * day, 30 * day, 90 * day];

// clock is a time on the axis, as exact as the step is.
function clock(t, step) { return moment(t, step < second ? 3 : step < minute ? 0 : -1).split(' ').at(-1); }
