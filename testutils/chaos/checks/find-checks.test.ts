// What counts as a check, and what its switch does.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { EXCEPTIONS } from './exceptions.ts';
import { addSwitches, findChecks } from './find-checks.ts';
import { checksAt, ROOT } from './scope.ts';

/** Returns what `body` returns, throws or reports for the input `x`. */
function evaluate(body: string, x: number, isOn: boolean): unknown {
  const source = `function f(x) { ${body} }`;
  let reported: unknown;
  const context = {
    isCheckOn: () => isOn,
    violation: () => 'refused',
    raise: (alert: unknown) => (reported = alert),
    conditions: { set: (_kind: string, alert: unknown) => (reported = alert) },
  };
  try {
    return runInNewContext(`${addSwitches(source, findChecks('a.ts', source))} f(${x})`, context) ?? reported;
  } catch {
    return 'threw';
  }
}

test.each([
  "if (x < 0 || x > 9) throw new Error('bad'); return 1;",
  "if (x >= 0 && x <= 9) return 1; const text = 'bad'; throw new Error(text);",
  "if (x >= 0) x++; else throw new Error('bad');",
  'if (x < 0) return false; return true;',
  "if (x < 0) return 'is negative';",
  'if (x < 0) return violation();',
  'let found; if (x < 0) found = { ...violation() }; return found;',
  'if (x >= 0) return 1; x++; return violation();',
  'if (x < 0) throw x.error;',
  "if (x < 0) return [{ status: 'failed' }];",
  "if (x < 0) { raise('negative'); x++; }",
  'return x >= 0 ? undefined : violation();',
  "conditions.set('lag', x < 0 ? 'negative' : undefined);",
  "if ([x].some((y) => { if (y < -5) throw new Error('bad'); return y < 0; })) return false;",
])('a switch lets bad input pass like good input: %s', (body) => {
  const accepted = evaluate(body, 1, true);
  expect(evaluate(body, -1, true)).not.toEqual(accepted);
  expect(evaluate(body, -1, false)).toEqual(accepted);
  expect(evaluate(body, 1, false)).toEqual(accepted);
});

test.each([
  'function f(x) { if (x) return 1; return 2; }',
  'function f(x, error) { if (x) throw error; }',
  "function describe(x): string { if (x) return 'one event'; return 'no events'; }",
  "function f(x) { return x ? violation('a') : violation('b'); }",
])('this is no check: %s', (source) => {
  expect(findChecks('a.ts', source)).toEqual([]);
});

test('each exception names a check, and a test that exists', () => {
  const stale = EXCEPTIONS.filter(
    (exception) =>
      !checksAt(exception.file).some(({ condition }) => condition === exception.condition) ||
      ('test' in exception && !existsSync(join(ROOT, exception.test))),
  );
  expect(stale).toEqual([]);
});
