import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatLocal } from '../time.ts';
import { LABEL_CHARS_MAX, readCatalog, readLabels, TRANSLATED } from './catalog.ts';
import { problemsOf } from './check-catalog.ts';
import { CODES, FIXED_TEXTS } from './english.ts';
import { LABELS } from './labels.ts';
import { localUnit, setLanguage, t, tCode } from './texts.ts';

const jsonOf = (language: string) =>
  JSON.parse(readFileSync(join(import.meta.dirname, `${language}.json`), 'utf8')) as object;
const speak = (locale: string) => setLanguage({ locale, catalog: readCatalog(jsonOf(locale.slice(0, 2))) });
const counts = () => [0, 1, 12_345].map((count) => t('{count} events', { count }));

afterEach(() => setLanguage({}));

it.each(TRANSLATED)('has every text in %s', (language) => {
  expect(problemsOf(language, jsonOf(language))).toEqual([]);
});

it.each([
  ['missing: Verified', { Verified: undefined }],
  ['missing: Verified', { Verified: '' }],
  ['missing: caveat:payloads', { 'caveat:payloads': undefined }],
  ['stale: Proven', { Proven: 'Bewiesen' }],
  ['other placeholders: Since {day}', { 'Since {day}': 'Seit {Tag}' }],
  ['other placeholders: {count} events', { '{count} events': { one: 'Ein Ereignis', other: '{count}' } }],
  ['no singular: {count} events', { '{count} events': '{count} Ereignisse' }],
])('reports "%s" in a catalog', (problem, change) => {
  expect(problemsOf('de', { ...jsonOf('de'), ...change })).toEqual([problem]);
});

it('follows the language in plurals, numbers, durations and dates', () => {
  expect(counts()).toEqual(['0 events', '1 event', '12,345 events']);
  speak('fr-FR');
  expect(counts()).toEqual(['0 événement', '1 événement', '12\u202f345 événements']);
  speak('ja');
  expect(counts()[1]).toBe('1件のイベント');
  expect(formatLocal(0, 'date', true)).toBe('1970/01/01');
  speak('de');
  expect(counts()).toEqual(['0 Ereignisse', '1 Ereignis', '12.345 Ereignisse']);
  expect(localUnit(2, 'minute')).toBe('2 Minuten');
  expect(formatLocal(0, 'date', true)).toBe('01.01.1970');
});

it('keeps English numbers in the English texts of a language without a catalog', () => {
  setLanguage({ locale: 'it' });
  expect(counts()[2]).toBe('12,345 events');
  expect(formatLocal(0, 'date', true)).toBe('1 gen 1970');
  expect(tCode('caveat:payloads')).toBeUndefined();
});

it('does not read a value as a template', () => {
  expect(t('{name}: {value}', { name: '{value}', value: '$&' })).toBe('{value}: $&');
});

it('lets a host reword the labels, and nothing else', () => {
  const keys = [...LABELS, ...FIXED_TEXTS, ...CODES];
  expect(new Set(keys).size).toBe(keys.length);
  const labels = readLabels(keys.map((key) => [key, 'Fine']));
  expect([...labels.keys()]).toEqual(LABELS);
  setLanguage({ locale: 'de', catalog: readCatalog(jsonOf('de')), labels });
  expect([t('Person'), t('Failed'), t('Outcome unknown')]).toEqual([
    'Fine',
    'Fehlgeschlagen',
    'Ergebnis unbekannt',
  ]);
});

it('accepts only short, printable lines as labels', () => {
  const answer = [
    ['Person', 'a\n b\u202e'],
    ['Action', 'x'.repeat(LABEL_CHARS_MAX + 1)],
    ['Target', ' '],
    ['Time', 7],
    null,
  ];
  expect([...readLabels(answer)]).toEqual([['Person', expect.stringMatching(/^a b[!-~]+$/)]]);
  expect(readLabels('labels').size).toBe(0);
});
