// Derives the text, JSON and exit code of audit, archive, backup and restore from a verdict.
import type { CopyVerdict } from '../../src/archive/copy-verdict.ts';
import { VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { print } from '../cli/command.ts';
import { type World } from '../cli/world.ts';

export interface VerdictOutput {
  readonly json: object;
  readonly heading: string;
  readonly footer?: readonly string[];
}

const SUMMARIES = { verified: 'OK', failed: 'KO', incomplete: 'INCOMPLETE' } as const;

export function printVerdict(
  world: World,
  isJson: boolean,
  { status, checks, notChecked }: CopyVerdict,
  { json, heading, footer = [] }: VerdictOutput,
): void {
  const row = (label: string, text: string): string => `  ${label.padEnd(13)}${text}`;
  const lines = [
    heading,
    '',
    ...checks.map(({ status, message, code }) => row(status, code ? `${message} (${code})` : message)),
    ...notChecked.map((text) => row('not checked', text)),
    '',
    `Verify: ${SUMMARIES[status]}`,
    ...footer,
  ];
  const results = checks.map(({ name, status, message, code }) => ({ name, status, message, code }));
  const verdict = { verified: status === 'verified', verdict: { status, checks: results, notChecked } };
  world.exit(VERDICT_EXIT_CODES[status]);
  print(world, isJson, { ...json, ...verdict }, lines.join('\n'));
}
