// docs/reference/errors.md must end with the codes in src/core/base/errors.ts. UPDATE_DOCS=1
// regenerates them.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorDescriptions } from '../../src/core/base/error-descriptions.ts';
import { errorTable, isErrorCode } from '../../src/core/base/errors.ts';

const PAGE = join(import.meta.dirname, '..', '..', 'docs', 'reference', 'errors.md');
const HEAD = '| code | kind | HTTP | meaning |\n| --- | --- | --- | --- |\n';

function tableOfTheCode(): string {
  const rows = Object.keys(errorTable)
    .filter(isErrorCode)
    .map((code) => {
      const { kind, status } = errorTable[code];
      return `| \`${code}\` | ${kind} | ${status} | ${errorDescriptions[code]} |\n`;
    });
  return HEAD + rows.join('');
}

it('docs/reference/errors.md holds the codes of src/core/base/errors.ts, in its order', () => {
  const page = readFileSync(PAGE, 'utf8');
  const [text = '', table = ''] = page.split(HEAD);
  if (process.env['UPDATE_DOCS'] === '1') writeFileSync(PAGE, text + tableOfTheCode());
  else expect(HEAD + table).toBe(tableOfTheCode());
});

it('descriptions are sentences that fit a table cell', () => {
  for (const meaning of Object.values(errorDescriptions)) expect(meaning).toMatch(/^[A-Z][^|\n]*\.$/);
});

it('each error kind maps to its own HTTP statuses', () => {
  const fits = { caller: /^4/, verification: /^(422|500)$/, unavailable: /^(408|429|5..)$/, bug: /^500$/ };
  for (const [code, { kind, status }] of Object.entries(errorTable)) {
    expect(`${code} ${fits[kind].test(String(status))}`).toBe(`${code} true`);
  }
});
