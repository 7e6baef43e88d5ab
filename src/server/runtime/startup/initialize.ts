// Logs the initial settings without waiting for a first append, or says that they have no effect.
import { waitAtMost } from '../../../core/base/clock.ts';
import { type Logger } from '../../../core/base/logger.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type LabelRule } from '../../../core/protocol/label-rules/rule.ts';
import { effectiveRules } from '../../../core/protocol/system-events/label-rules.ts';
import { type LogView } from '../../../core/protocol/system-events/log-view.ts';
import { effectivePolicy } from '../../../core/protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID } from '../../../core/protocol/tenant.ts';
import { type BackgroundTask, type InitialSettings, type Node } from '../node.ts';

const RETRY_MS = 250;
/** A node without a quorum must still open its ports. */
const WAIT_MS = 5_000;

/** Waits briefly on an empty log, so that its first readers see the settings too. */
export async function initialize(
  { reader, writer }: Node,
  settings: InitialSettings,
  logger: Logger,
): Promise<BackgroundTask> {
  const stop = new AbortController();
  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      try {
        await reader.linearize(stop.signal);
        await writer.ensureInitialSettings();
        const notice = describeIgnored(settings, reader.view);
        if (notice !== undefined) logger.info(notice);
        return;
      } catch {
        // Readiness and every append report the cause.
        await sleep(RETRY_MS, stop.signal);
      }
    }
  }
  const running = run();
  if (reader.version === undefined) await waitAtMost(WAIT_MS, running);
  return { close: () => stop.abort() };
}

/** Undefined if the log has these settings now. */
function describeIgnored({ rules, retention }: InitialSettings, view: LogView): string | undefined {
  const { lifetimeMs = 0, minimumAgeMs = 0 } = effectivePolicy(view, DEFAULT_TENANT_ID) ?? {};
  const ignored: string[] = [];
  if (rules && textOf(rules) !== textOf(effectiveRules(view, DEFAULT_TENANT_ID)))
    ignored.push('--preset (use qed rules set)');
  if (retention && retention.lifetimeMs !== lifetimeMs) ignored.push('--lifetime (use qed retention set)');
  if (retention && retention.minimumAgeMs !== minimumAgeMs)
    ignored.push('--minimum-age (use qed retention set)');
  if (ignored.length === 0) return undefined;
  return `the log keeps its own settings, because these apply only to a new log: ${ignored.join(', ')}`;
}

function textOf(rules: readonly LabelRule[]): string {
  return JSON.stringify(rules, ['name', 'pointer', 'type']);
}
