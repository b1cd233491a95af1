// What makes elements, and says times and lengths. A string always becomes text and never HTML: names come from
// configuration files and from other hosts.

export const $ = (id) => document.getElementById(id);

// h makes an element: h('li', {class: 'node'}, 'n1').
export function h(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') e.addEventListener(name, value);
    else if (value !== undefined) e.setAttribute(name, value);
  }
  e.append(...children.filter((c) => c !== undefined && c !== '' && c !== null));
  return e;
}

// prose returns the children that display a message, in which backticks enclose a command.
export const prose = (text) => text.split(/`([^`]+)`/).map((part, i) => i % 2 ? h('code', {}, part) : part);

// plain returns a message without its markup, for titles and labels.
export const plain = (text) => h('span', {}, ...prose(text)).textContent;

// say shows a message in an element, and hides the element if the message is empty. An unchanged
// message is left alone, so that a selection stays.
export function say(e, text) {
  if (e.dataset.text !== text) e.replaceChildren(...prose(text));
  e.dataset.text = text;
  e.hidden = text === '';
}

// sync has a parent show one child for each item, in their order. A child that is there already is kept, with its focus,
// and is made anew only if what it shows has changed.
export function sync(parent, items, key, show, make) {
  const old = new Map([...parent.children].map((e) => [e.dataset.key, e]));
  items.forEach((item, i) => {
    const k = key(item), shown = JSON.stringify(show(item));
    let e = old.get(k);
    old.delete(k);
    if (!e || e.dataset.shown !== shown) {
      const next = make(item);
      next.dataset.key = k;
      next.dataset.shown = shown;
      const focused = e?.contains(document.activeElement);
      e?.replaceWith(next);
      if (focused) (next.matches('button') ? next : next.querySelector('button, a'))?.focus();
      e = next;
    }
    if (parent.children[i] !== e) parent.insertBefore(e, parent.children[i] ?? null);
  });
  for (const e of old.values()) e.remove();
}

// length is a length in milliseconds as people read it: 4.2 ms, 318 ms, 45.0 s, 12 min.
export function length(ms) {
  if (ms < 10) return ms.toFixed(1) + ' ms';
  if (ms < 10_000) return Math.round(ms) + ' ms';
  if (ms < 120_000) return (ms / 1000).toFixed(1) + ' s';
  if (ms < 7_200_000) return Math.round(ms / 60_000) + ' min';
  if (ms < 172_800_000) return Math.round(ms / 3_600_000) + ' h';
  return Math.round(ms / 86_400_000) + ' days';
}

// moment is an instant in the zone of the browser, with the day unless that is today.
export function moment(at, digits = 3) {
  const d = new Date(at), two = (n) => String(n).padStart(2, '0');
  let text = `${two(d.getHours())}:${two(d.getMinutes())}`;
  if (digits >= 0) text += ':' + two(d.getSeconds());
  if (digits > 0) text += '.' + String(d.getMilliseconds()).padStart(3, '0').slice(0, digits);
  const day = `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())}`, t = new Date();
  return d.toDateString() === t.toDateString() ? text : `${day} ${text}`;
}
