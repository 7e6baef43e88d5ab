// Label rules: the rules in effect, and an editor with presets and a preview.
import { useState } from 'preact/hooks';
import { areSameRules, rulesChange } from '../../client/admin/setting-changes.ts';
import { readSettingHistory } from '../../client/admin/setting-history.ts';
import { applyChange } from '../../client/admin/submit.ts';
import { PRESET_NAMES, PRESETS } from '../../server/administration/label-rules/presets.ts';
import {
  isPointer,
  isRuleName,
  RULE_TYPES,
  RULES_MAX,
  type LabelRule,
} from '../../core/protocol/label-rules/rule.ts';
import { rulesEvent } from '../../core/protocol/system-events/label-rules.ts';
import { type RuleSet } from '../../core/protocol/system-events/log-view.ts';
import { ActionDialog, SettingConfirmation } from './action-dialog.tsx';
import { useAdmin } from './context.tsx';
import { Heading, History, Table, Untrusted, useLogged, Verified } from './page.tsx';
import { RulesPreview } from './rules-preview.tsx';
import { describeTenant, TenantSwitch } from './tenant-field.tsx';

const PRESET_TITLES: Readonly<Record<keyof typeof PRESETS, string>> = {
  audit: 'Standard audit events',
  cloudtrail: 'AWS CloudTrail',
  kubernetes: 'Kubernetes audit log',
  opentelemetry: 'OpenTelemetry logs',
};
const TYPE_TITLES = { value: 'Value', date: 'Date' };
const NEW_RULE: LabelRule = { name: '', pointer: '/', type: 'value' };

const presetOf = (rules: readonly LabelRule[]) =>
  PRESET_NAMES.find((name) => areSameRules(PRESETS[name], rules));

export function RulesPage() {
  const { client, caller, tenant, ownTenant } = useAdmin();
  const state = useLogged(() => readSettingHistory(client, rulesEvent, ownTenant ?? tenant));
  const [isEditing, setEditing] = useState(false);
  const current = state.value?.history.at(-1);
  const rules = current?.rules ?? [];
  function close(): void {
    setEditing(false);
    state.reload();
  }
  return (
    <>
      <Heading title="Label rules" scope="admin">
        A rule indexes one field of new events. Searches by that field are faster, and their exports can prove
        that nothing is missing.
      </Heading>
      <TenantSwitch page="rules" />
      <Verified state={state} subject="the rules and their history">
        {(found) => (
          <>
            {caller.scopes.includes('admin') && (
              <button type="button" class="primary" onClick={() => setEditing(true)}>
                Edit rules
              </button>
            )}
            <Table
              label="Label rules"
              rows={rules}
              whenEmpty="No rules. Every field can still be searched."
              columns={{
                Label: ({ name }) => <strong>{name}</strong>,
                Field: ({ pointer }) => (
                  <code>
                    <Untrusted text={pointer} />
                  </code>
                ),
                Type: ({ type }) => TYPE_TITLES[type],
              }}
            />
            {current?.tenant === null && (
              <p class="quiet">This applies to all tenants without rules of their own.</p>
            )}
            <History changes={found?.history ?? []} describe={describeChange} />
          </>
        )}
      </Verified>
      {isEditing && <RulesDialog initial={rules} onClose={close} />}
    </>
  );
}

function describeChange({ rules, tenant }: RuleSet): string {
  if (rules.length === 0) return `Removed the rules for ${describeTenant(tenant)}`;
  const preset = presetOf(rules);
  const list = rules.map(
    ({ name, pointer, type }) => `${name}=${pointer}${type === 'date' ? ' (date)' : ''}`,
  );
  return `Rules for ${describeTenant(tenant)}: ${preset ? PRESET_TITLES[preset] : list.join(', ')}`;
}

function problemOf({ name, pointer }: LabelRule): string | undefined {
  if (!isRuleName(name))
    return 'Name the label with letters, digits, ".", "_" or "-". "qed" and "gateway" are reserved.';
  return isPointer(pointer)
    ? undefined
    : 'Write the field as a JSON Pointer, such as /user/id or /targets/*/id.';
}

function RulesDialog({
  initial,
  onClose,
}: {
  readonly initial: readonly LabelRule[];
  readonly onClose: () => void;
}) {
  const admin = useAdmin();
  const [rules, setRules] = useState(initial);
  const valid = rules.filter((rule) => problemOf(rule) === undefined);
  function choosePreset(value: string): void {
    const preset = PRESET_NAMES.find((name) => name === value);
    if (preset) setRules(PRESETS[preset]);
  }
  return (
    <ActionDialog
      title={`Label rules for ${describeTenant(admin.tenant)}`}
      action="Save"
      isReady={valid.length === rules.length}
      run={() => applyChange(admin, rulesChange(admin.tenant, rules))}
      renderResult={(result) => <SettingConfirmation {...result} title="Rules saved" />}
      onClose={onClose}
    >
      <label>
        Preset
        <select
          value={presetOf(rules) ?? ''}
          onChange={({ currentTarget }) => choosePreset(currentTarget.value)}
        >
          <option value="" disabled>
            {rules.length === 0 ? 'Choose a log format' : 'Your own rules'}
          </option>
          {PRESET_NAMES.map((name) => (
            <option key={name} value={name}>
              {PRESET_TITLES[name]}
            </option>
          ))}
        </select>
      </label>
      {rules.length > 0 && <p>Each rule has a label, and the field to take it from:</p>}
      {rules.map((rule, i) => (
        <RuleFields
          key={i}
          rule={rule}
          title={`Rule ${i + 1}`}
          onChange={(change) => setRules(rules.with(i, { ...rule, ...change }))}
          onRemove={() => setRules(rules.toSpliced(i, 1))}
        />
      ))}
      <button
        type="button"
        disabled={rules.length >= RULES_MAX}
        onClick={() => setRules([...rules, NEW_RULE])}
      >
        Add a rule
      </button>
      <RulesPreview rules={valid} />
      <p class="quiet">
        Earlier events keep their labels. Indexed values remain searchable after erasure, so index
        identifiers, not names or addresses.
      </p>
    </ActionDialog>
  );
}

interface RuleFieldsProps {
  readonly rule: LabelRule;
  readonly title: string;
  readonly onChange: (change: Partial<LabelRule>) => void;
  readonly onRemove: () => void;
}

function RuleFields({ rule, title, onChange, onRemove }: RuleFieldsProps) {
  const problem = problemOf(rule);
  return (
    <div class="rule" role="group" aria-label={title}>
      <input
        aria-label="Label"
        placeholder="Label"
        spellcheck={false}
        value={rule.name}
        onInput={({ currentTarget }) => onChange({ name: currentTarget.value })}
      />
      <input
        aria-label="Field"
        placeholder="/user/id"
        spellcheck={false}
        value={rule.pointer}
        onInput={({ currentTarget }) => onChange({ pointer: currentTarget.value })}
      />
      <select
        aria-label="Type"
        value={rule.type}
        onChange={({ currentTarget }) => onChange({ type: RULE_TYPES[currentTarget.selectedIndex]! })}
      >
        {RULE_TYPES.map((type) => (
          <option key={type} value={type}>
            {TYPE_TITLES[type]}
          </option>
        ))}
      </select>
      <button type="button" onClick={onRemove}>
        Remove
      </button>
      {problem !== undefined && <p role="status">{problem}</p>}
    </div>
  );
}
