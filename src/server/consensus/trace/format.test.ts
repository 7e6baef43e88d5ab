// Traces come from files and from other nodes, so everything in them is checked.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { formatTrace, parseTrace, TRACE_LINE_MAX, type Trace } from './format.ts';

const trace: Trace = {
  head: { trace: 1, start: 1_767_225_600_000, nodes: ['n1', 'n2'], title: 'A try' },
  events: [
    {
      kind: 'state',
      at: 0,
      node: 'n1',
      role: 'leader',
      term: 4,
      leader: 'n1',
      last: 17,
      committed: 16,
      applied: 15,
    },
    {
      kind: 'sent',
      at: 12.5,
      from: 'n1',
      to: 'n2',
      type: 'AppendEntries',
      term: 4,
      index: 17,
      entries: 1,
      due: 20,
    },
    {
      kind: 'received',
      at: 20,
      from: 'n1',
      to: 'n2',
      type: 'AppendEntriesResponse',
      term: 4,
      index: 17,
      entries: 0,
      reject: true,
    },
    { kind: 'add', at: 21, node: 'n1', by: 'gateway', events: 3 },
    { kind: 'life', at: 22, node: 'n1', is: 'paused' },
    { kind: 'link', at: 23, from: 'n1', to: 'n2', isCut: true },
    { kind: 'note', at: 24, text: 'Zürich\n<b>' },
  ],
};

it('round-trips a trace', () => {
  const text = formatTrace(trace);
  expect(text.split('\n')).toHaveLength(trace.events.length + 2);
  expect(parseTrace(text)).toEqual(trace);
});

it('ignores an unterminated last line', () => {
  const text = formatTrace(trace);
  expect(parseTrace(text.slice(0, -1)).events).toEqual(trace.events.slice(0, -1));
});

const HEAD = '{"trace":1,"start":0,"nodes":[]}';

it.each([
  ['nothing', '', 'line 1'],
  ['another file', 'hello\n', 'line 1'],
  ['a later version', '{"trace":2,"start":0,"nodes":[]}\n', 'line 1 is not a trace header (trace)'],
  ['too many nodes', `{"trace":1,"start":0,"nodes":${JSON.stringify(Array(33).fill('n'))}}\n`, '(nodes)'],
  ['a line that is not JSON', `${HEAD}\n{"kind"\n`, 'line 2 is not a trace event'],
  ['an unknown kind', `${HEAD}\n{"kind":"event","at":0,"text":"secret"}\n`, '(kind)'],
  ['an unexpected field', `${HEAD}\n{"kind":"note","at":0,"text":"","event":"secret"}\n`, 'line 2'],
  ['a time before the start', `${HEAD}\n{"kind":"note","at":-1,"text":""}\n`, '(at)'],
  [
    'a line that is too long',
    `${HEAD}\n{"kind":"note","at":0,${' '.repeat(TRACE_LINE_MAX)}"text":""}\n`,
    'line 2',
  ],
])('rejects %s', (_, text, message) => {
  expect(codeOf(() => parseTrace(text))).toBe('trace-malformed');
  expect(() => parseTrace(text)).toThrow(message);
});
