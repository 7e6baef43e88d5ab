// Finds the fields of an event that a user may have meant by a name that no event has.
import { type SearchedEvent } from '../event.ts';
import { linesOf } from '../line/line.ts';
import { fieldsOfLine } from '../line/lookup.ts';

const PATH_CHARS_MAX = 200;
/**
 * Minimum length of a name in which a typo is considered. Shorter names are one edit away from too
 * many others.
 */
const TYPO_CHARS_MIN = 4;
/**
 * Maximum difference in length between similar names. It allows for one edit and a few separators.
 */
const LENGTH_DIFFERENCE_MAX = 4;

const lastPart = (name: string): string => name.slice(name.lastIndexOf('.') + 1);
const normalize = (name: string): string => name.toLowerCase().replace(/[._@ -]/g, '');

/** Returns a test for the names that resemble this one. */
export function similarTo(field: string): (name: string) => boolean {
  const wanted = [...new Set([lastPart(field), field].map(normalize))];
  return (name) => {
    const part = lastPart(name);
    return wanted.some(
      (one) => Math.abs(one.length - part.length) <= LENGTH_DIFFERENCE_MAX && isClose(one, normalize(part)),
    );
  };
}

/**
 * Returns a function that lists an event's fields that resemble `field`. The list includes `field`
 * itself if the event names it, even without a value.
 */
export function similarFields(field: string): (event: SearchedEvent) => ReadonlySet<string> {
  const isSimilar = similarTo(field);
  return (event) => {
    const { nodes, source, rules } = event.contents();
    const found = new Set<string>();
    const parents = [{ end: nodes.length, prefix: '' }];
    for (const [i, { key, end }] of nodes.entries()) {
      if (typeof key === 'number') continue;
      while (parents.at(-1)!.end <= i) parents.pop();
      const path = parents.at(-1)!.prefix + key;
      if (path.length <= PATH_CHARS_MAX && (path === field || isSimilar(key))) found.add(path);
      if (end > i + 1) parents.push({ end, prefix: `${path}.` });
    }
    const others = [
      ...rules.map(({ name }) => name).filter((name) => name !== field),
      ...(event.data.labels ?? []).map((label) => label.slice(0, Math.max(0, label.indexOf(':')))),
      ...linesOf(source, nodes).flatMap((line) => fieldsOfLine(line).map(([name]) => name)),
    ];
    for (const name of others) if (name.length <= PATH_CHARS_MAX && isSimilar(name)) found.add(name);
    found.delete('');
    return found;
  };
}

/** True if the names are equal, or one insertion, deletion, substitution or transposition apart. */
function isClose(a: string, b: string): boolean {
  if (a === b) return true;
  if (Math.max(a.length, b.length) < TYPO_CHARS_MIN || Math.abs(a.length - b.length) > 1) return false;
  let at = 0;
  while (a[at] === b[at]) at++;
  const restEquals = (inA: number, inB: number) => a.slice(at + inA) === b.slice(at + inB);
  return (
    restEquals(1, 1) ||
    restEquals(1, 0) ||
    restEquals(0, 1) ||
    (a[at] === b[at + 1] && a[at + 1] === b[at] && restEquals(2, 2))
  );
}
