// Rules for common log formats. Each label costs an index update, so the lists are short.
import { type LabelRule } from '../../../core/protocol/label-rules/rule.ts';

const value = (name: string, pointer: string): LabelRule => ({ name, pointer, type: 'value' });
const date = (pointer: string): LabelRule => ({ name: 'date', pointer, type: 'date' });

export const ON_BEHALF_RULE = value('onBehalfOf.id', '/onBehalfOf/id');

export const PRESET_NAMES = ['audit', 'cloudtrail', 'kubernetes', 'opentelemetry'] as const;

export const PRESETS: Readonly<Record<(typeof PRESET_NAMES)[number], readonly LabelRule[]>> = {
  // The events of `record`. Names and addresses are not indexed, so that erasure removes them.
  audit: [
    value('actor.id', '/actor/id'),
    value('action', '/action'),
    value('targets.id', '/targets/*/id'),
    ON_BEHALF_RULE,
    date('/occurredAt'),
  ],
  cloudtrail: [
    value('actor', '/userIdentity/userName'),
    // An assumed role has no userName of its own.
    value('role', '/userIdentity/sessionContext/sessionIssuer/userName'),
    value('service', '/eventSource'),
    value('action', '/eventName'),
    value('resource', '/resources/*/ARN'),
    date('/eventTime'),
  ],
  kubernetes: [
    value('actor', '/user/username'),
    value('action', '/verb'),
    value('resource', '/objectRef/resource'),
    value('namespace', '/objectRef/namespace'),
    date('/requestReceivedTimestamp'),
  ],
  opentelemetry: [
    value('user', '/attributes/enduser.id'),
    value('user', '/attributes/user.id'),
    value('service', '/resource/attributes/service.name'),
  ],
};

/** The rules of the named presets, in a fixed order. */
export function presetRules(names: readonly string[]): readonly LabelRule[] {
  return PRESET_NAMES.filter((name) => names.includes(name)).flatMap((name) => PRESETS[name]);
}
