// qed rules set, show and test: manage the rules that derive labels from payloads.
import { type InferredOptionTypes } from 'yargs';
import { VERDICT_EXIT_CODES } from '../../src/core/base/verdict.ts';
import { rulesChange } from '../../src/client/admin/setting-changes.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { PRESET_NAMES, presetRules } from '../../src/server/administration/label-rules/presets.ts';
import { previewRules } from '../../src/server/administration/label-rules/preview.ts';
import {
  isPointer,
  isRuleName,
  RULES_MAX,
  type LabelRule,
} from '../../src/core/protocol/label-rules/rule.ts';
import { readRecords } from '../../src/delivery/import/read-records.ts';
import { readRuleHistory, settingVerdictLines } from '../client/setting-history.ts';
import { print, type Command, type CommandNode } from '../cli/command.ts';
import { usage, listOption } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { submitChange } from '../client/admin-change.ts';
import { EXIT_CODES_HELP } from '../cli/admin.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { showOptions } from '../retention/retention.ts';
import { warnOfUndated } from './undated-warning.ts';

const ruleOptions = {
  rule: { type: 'string', array: true, describe: 'NAME=POINTER: label each value at a JSON Pointer' },
  date: { ...listOption, describe: 'NAME=POINTER: label the UTC month and day of an RFC 3339 field' },
  preset: { ...listOption, choices: PRESET_NAMES, describe: 'Include the rules for a log format' },
} as const;
const setOptions = {
  ...ruleOptions,
  none: { type: 'boolean', default: false, describe: 'Remove all rules' },
  ...showOptions,
} as const;
const testOptions = {
  file: { type: 'string', demandOption: true, describe: 'Records in any format of qed import' },
  ...ruleOptions,
  ...showOptions,
} as const;

const set: Command<typeof setOptions> = {
  command: 'set [rule..]',
  describe: 'Replace the label rules for later events',
  options: setOptions,
  epilogue: EXIT_CODES_HELP,
  examples: [
    ['$0 rules set actor=/user/name --date date=/time', 'yields actor:alice and date:2026-03-01'],
    ['$0 rules set --preset cloudtrail --tenant acme', 'for one tenant'],
  ],
  async run(flags, context) {
    const rules = readRules(flags);
    if (flags.none !== (rules.length === 0))
      throw usage('specify either rules (NAME=POINTER, --date, --preset) or --none');
    const change = rulesChange(flags.tenant, rules);
    const { response, json, text, exitCode } = await submitChange(flags, context, change);
    const { version, unaffectedTenants } = response;
    const lines = [
      `Logged as event ${version}: ${formatRules(rules)}`,
      'This replaces the previous rules. Earlier events keep their labels.',
      'Indexed values remain searchable after erasure: index opaque identifiers, not personal data.',
    ];
    if (unaffectedTenants.length > 0)
      lines.push(
        `The node reports that it skips tenants with their own rules: ${unaffectedTenants.join(', ')}`,
      );
    print(context, flags.json, json, [...lines, text].join('\n'));
    context.exit(exitCode);
    if (exitCode === 0) await warnOfUndated(rules, unaffectedTenants, flags, context);
  },
};

const show: Command<typeof showOptions> = {
  command: 'show',
  describe: 'Show and verify the label rules and their history',
  options: showOptions,
  epilogue: EXIT_CODES_HELP,
  examples: [['$0 rules show --trust log_key.pem.pub -k "$KEY"', 'needs the scope read']],
  async run(flags, context) {
    const result = await fetchRules(flags, context);
    const rows = result.history.map(({ version, time, tenant, writer, rules }) => [
      `${version}`,
      new Date(time).toISOString(),
      tenant ?? '-',
      writer ?? '',
      formatRules(rules),
    ]);
    const lines = [`Rules: ${formatRules(result.rules)}`];
    if (rows.length > 0)
      lines.push('', formatTable([['VERSION', 'TIME', 'TENANT', 'WRITER', 'RULES'], ...rows]));
    lines.push(...settingVerdictLines(result.verdict, 'the label rules and their history'));
    print(context, flags.json, result, lines.join('\n'), result.verdict.status);
  },
};

const test: Command<typeof testOptions> = {
  command: 'test <file> [rule..]',
  describe: "Preview the labels of a file: offline with the given rules, or with the log's",
  options: testOptions,
  examples: [['$0 rules test trail.json.gz --preset cloudtrail', 'appends nothing']],
  async run(flags, context) {
    const given = readRules(flags);
    const logged = given.length > 0 ? undefined : await fetchRules(flags, context);
    const rules = logged?.rules ?? given;
    if (rules.length === 0) throw usage('the log has no rules: specify NAME=POINTER, --date or --preset');
    const preview = await previewRules(nativeHash, rules, readRecords(flags.file));
    const rows = preview.rules.map((rule) => [formatRules([rule]), `${rule.matched} of ${preview.records}`]);
    const lines = [
      ...preview.samples.map((labels, i) => `Record ${i + 1}: ${labels.map(quote).join(' ') || 'no labels'}`),
      '',
      formatTable([['RULE', 'MATCHING RECORDS'], ...rows]),
      ...(logged ? settingVerdictLines(logged.verdict, 'the rules that this preview used') : []),
    ];
    print(
      context,
      flags.json,
      { ...preview, verdict: logged?.verdict },
      lines.join('\n'),
      logged?.verdict.status,
    );
    for (const warning of preview.warnings) context.err(`qed: warning: ${escapeControls(warning)}`);
  },
};

/** Also sets the exit code. */
async function fetchRules(flags: InferredOptionTypes<typeof showOptions>, context: ProcessContext) {
  const { history, verdict } = await readRuleHistory(flags, context);
  if (flags.verify) context.exit(VERDICT_EXIT_CODES[verdict.status]);
  return { verified: verdict.status === 'verified', rules: history.at(-1)?.rules ?? [], history, verdict };
}

function readRules({ preset = [], rule = [], date = [] }: InferredOptionTypes<typeof ruleOptions>) {
  const rules = [
    ...presetRules(preset),
    ...rule.map((text) => parseRule(text, 'value')),
    ...date.map((text) => parseRule(text, 'date')),
  ];
  if (rules.length > RULES_MAX) throw usage(`got ${rules.length} rules; the maximum is ${RULES_MAX}`);
  return rules;
}

function parseRule(text: string, type: LabelRule['type']): LabelRule {
  const [, name, pointer] = /^([^=]*)=(.*)$/s.exec(text) ?? [];
  if (isRuleName(name) && isPointer(pointer)) return { name, pointer, type };
  throw usage(`invalid rule ${JSON.stringify(text)}`, {
    hint: 'Write NAME=POINTER, such as actor=/user/name. The names "qed" and "gateway" are reserved.',
  });
}

function formatRules(rules: readonly LabelRule[]): string {
  const words = rules.map(
    ({ name, pointer, type }) => (type === 'date' ? '--date ' : '') + quote(`${name}=${pointer}`),
  );
  return words.join(' ') || 'none';
}

function quote(text: string): string {
  return /[\s"\p{C}]/u.test(text) ? escapeControls(JSON.stringify(text)) : text;
}

/** Payloads and logged pointers must not control the terminal. */
function escapeControls(text: string): string {
  return text.replaceAll(/\p{C}/gu, (char) => `\\u{${char.codePointAt(0)!.toString(16)}}`);
}

export const rulesCommand: CommandNode = {
  command: 'rules',
  describe: SUMMARIES.rules,
  commands: [set, show, test],
};
