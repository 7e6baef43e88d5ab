// Erasure by query, for the SDK and `qed erase`: a preview, and then a run of exactly that preview.
import { counted } from '../counted.ts';
import { QedError } from '../../core/base/errors.ts';
import { rejectUnknownOptions, type OptionNames } from '../../core/base/options.ts';
import { checkFromError, decideVerdict } from '../../core/base/verdict.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { NONCE_BYTES } from '../../core/protocol/system-events/codec.ts';
import { erasureEvent } from '../../core/protocol/system-events/erasure.ts';
import { requireComplete } from '../../core/verify/checks.ts';
import { keysOf } from '../../core/verify/trust.ts';
import { confirmChange, markChange, senderOf, type Send } from '../admin/change.ts';
import { latest } from '../../core/verify/live/accept-snapshot.ts';
import { checkScope, requireScope } from '../read-scope.ts';
import { type WideScope } from '../../core/verify/live/read-scope.ts';
import { readingSession, type Session } from '../session.ts';
import { selectTenant, tenantName } from '../../core/verify/live/session.ts';
import type {
  ErasureControl,
  ErasureOptions,
  ErasurePreview,
  ErasurePreviewOptions,
  ErasureResult,
} from './api.ts';
import { completeFinder } from './complete-finder.ts';
import { labelReaderOf, type Finder, type Selection } from './finder.ts';
import { type Plan } from './plan.ts';
import { quickFinder } from './quick-finder.ts';
import {
  firstWait,
  followPurge,
  isSameErasure,
  requestArchiveStatus,
  requestErasure,
  type ArchiveStatus,
} from './requests.ts';
import { erasePlanned, type Eraser } from './run.ts';
import { checkReason, readSelection, WHOLE_TENANT } from './selection.ts';
import { findMentions, type TenantMentions } from './tenant-mentions.ts';

const RUN: OptionNames<ErasureOptions> = { reason: true, waitSeconds: true, signal: true, onProgress: true };
const WAIT_SECONDS_MAX = 600;
const REPEAT_HINT = 'Preview and run it again with the same reason, which erases what remains.';

/** What a preview and its run have in common. */
interface Target extends Selection {
  readonly finder: Finder;
  readonly send: Send;
  /** The origin that the versions were read from. A recovery can assign them to other events. */
  readonly origin: string;
}

export async function previewErasure(
  session: Session,
  text: string,
  options: ErasurePreviewOptions = {},
  send = senderOf(session, 'the erasure', REPEAT_HINT),
): Promise<ErasurePreview> {
  if (options.quick && options.scan)
    throw new QedError('bad-request', 'previewErasure: quick and scan exclude each other');
  const origin = await currentOrigin(session);
  const tenant = await selectedTenant(session, options);
  const query = readSelection(text.trim(), Boolean(tenant));
  let control: ErasureControl = options;
  const selection = { session: readingSession(session), tenant, query, control: () => control };
  const finder = options.quick ? quickFinder(selection) : completeFinder(selection, options.scan ?? false);
  const preview = await finder.preview();
  const tenantMentions = await mentionsOf(selection);
  options.signal?.throwIfAborted();
  let hasRun = false;
  return {
    ...preview,
    tenantMentions,
    async run(given) {
      const settings = { ...rejectUnknownOptions('run', given, RUN) };
      checkRunOptions(settings, selection);
      if (hasRun)
        throw new QedError('bad-request', 'this erasure has already run', { hint: 'Take another preview.' });
      hasRun = true;
      control = settings;
      return requireErased(session, await run({ ...selection, finder, send, origin }, preview, settings));
    },
  };
}

async function mentionsOf(selection: Selection): Promise<TenantMentions | undefined> {
  const name = tenantName(selection.tenant ?? undefined);
  return selection.query === WHOLE_TENANT && name !== undefined ? findMentions(selection, name) : undefined;
}

async function currentOrigin(session: Session): Promise<string> {
  const { trust, head } = session;
  if (!trust || !head) throw new QedError('vkey-unknown', 'cannot erase by query without verification');
  if (keysOf(trust).length > 1) await latest(session);
  return (await head.key()).name;
}

async function selectedTenant(session: Session, scope: WideScope): Promise<Selection['tenant']> {
  checkScope('previewErasure', scope);
  await requireScope(session, 'previewErasure', scope, true);
  const tenant = selectTenant(session, scope.tenant);
  if (tenant === undefined) return scope.allTenants === true ? undefined : null;
  // Only the client's own tenant has the tenant key of a bound credential.
  return tenant === tenantName(session.tenant) ? session.tenant : tenant;
}

function checkRunOptions({ reason, waitSeconds = 0 }: ErasureOptions, { query, tenant }: Selection): void {
  checkReason(reason, query, tenantName(tenant ?? undefined));
  if (!Number.isFinite(waitSeconds) || waitSeconds < 0 || waitSeconds > WAIT_SECONDS_MAX)
    throw new QedError('bad-request', `run: waitSeconds must be from 0 to ${WAIT_SECONDS_MAX}`);
}

async function run(target: Target, plan: Plan, options: ErasureOptions): Promise<ErasureResult> {
  const { session, finder, send, origin, tenant } = target;
  const { reason, signal, onProgress } = options;
  const wait = firstWait(options);
  const keepWaiting = (status: ArchiveStatus, since: number, version: number) =>
    followPurge({ ...session, send }, { since, version }, status, options);
  const eraser: Eraser = {
    reason,
    async submit(name, ranges, isLast, since) {
      const nonce = encodeHex(session.random(NONCE_BYTES));
      const body = { ranges, reason, tenant: name, wait: isLast ? wait : 0, since };
      const response = await requestErasure((request) => send(markChange(request, nonce, origin)), body);
      const checks = await confirmChange(labelReaderOf(session), {
        type: erasureEvent,
        tenant: tenant ?? name,
        version: response.version,
        nonce,
        matches: (logged) => isSameErasure(logged, body),
      }).catch((error: unknown) => [checkFromError('change', error)]);
      const { version } = response;
      const archive = isLast ? await keepWaiting(response, since ?? version, version) : response;
      return { ...archive, version, checks };
    },
    awaitArchive: async (since, version) =>
      keepWaiting(await requestArchiveStatus(send, since, version, wait), since, version),
    onErased: (done) => onProgress?.({ phase: 'erasing', done, total: plan.erasable }),
  };
  const result = await erasePlanned(finder, plan, eraser, signal);
  const checks = [...result.verdict.checks];
  // The caller must learn what is gone, so an invalid proof goes into the verdict.
  const tenantMentions = await mentionsOf(target).catch((error: unknown) => {
    checks.push(checkFromError('search', error));
    return undefined;
  });
  const verdict = { ...result.verdict, ...decideVerdict(['search'], checks) };
  return {
    ...result,
    verdict,
    tenantMentions,
    verified: verdict.status === 'verified',
    save: () => finder.save(reason, result.erasures),
  };
}

/**
 * Throws unless every check has passed. With `allowIncomplete`, even a failed check is returned:
 * the caller must learn what is gone.
 */
function requireErased(session: Session, result: ErasureResult): ErasureResult {
  const { checks } = result.verdict;
  const failed = checks.filter(({ status }) => status === 'failed');
  const hint = `Erased ${counted(result.erased, 'payload')}. Remove the cause, then preview and run the erasure again.`;
  requireComplete(session, failed.length > 0 ? failed : checks, hint);
  return result;
}
