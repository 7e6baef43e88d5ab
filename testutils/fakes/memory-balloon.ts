// A synchronous log over maps in memory, with the real admission rules and headers. Every batch is
// written and committed at once. It has no idempotency table and no gateway table.
import { type Hash } from '../../src/core/crypto/hash.ts';
import { type Snapshot } from '../../src/core/protocol/proofs/proof.ts';
import { EMPTY_VIEW } from '../../src/core/protocol/system-events/index.ts';
import { admit } from '../../src/server/state/admission.ts';
import { openView } from '../../src/server/state/balloon-rows.ts';
import { Balloon, readEntry, type Plan } from '../../src/server/state/balloon.ts';
import { type Batch } from '../../src/server/state/batch.ts';
import { type Draft, type ProofSource, type Sign } from '../../src/server/state/event-page.ts';
import { type Reads } from '../../src/server/state/chains/reads.ts';
import { headerRunOf } from '../../src/server/state/chains/label-index.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { rebuildHyper, rebuildIndex } from '../../src/server/state/hyper-disk/rebuild-hyper.ts';
import { type AppendRequest } from '../../src/server/state/request.ts';
import { readSystemEvent } from '../../src/server/state/system-rows.ts';
import { createTenantCache } from '../../src/core/protocol/tenant-cache.ts';
import { rowKey } from '../../src/server/storage/numbered-rows.ts';
import { type StoredPayload } from '../../src/server/storage/segments/types.ts';
import { entryAt } from '../../src/core/trees/history/reader.ts';
import { type HyperTree } from '../../src/core/trees/hyper/tree.ts';
import { concatAll } from '../../src/core/crypto/encoding.ts';
import { memoryValues, type MemoryValues } from '../fixtures/history-log.ts';
import { splitHeaders } from '../fixtures/split-headers.ts';
import { requestOf, withScope, type TestRequest } from '../fixtures/records.ts';

/** A record with one request. */
export type TestBatch = TestRequest & Pick<Batch, 'index' | 'time'>;

export interface MemoryBalloon extends ProofSource {
  readonly balloon: Balloon;
  readonly values: MemoryValues;
  /** Client payloads by version. Delete one to withhold it. */
  readonly stored: Map<number, StoredPayload>;
  /** The input of `balloon.plan`. */
  readonly build: (batch: TestBatch) => Batch;
  /** Stores a plan without committing it. */
  readonly write: (plan: Plan) => void;
  /** Throws if the request is rejected. */
  readonly apply: (batch: TestBatch) => Snapshot;
}

const HEADER = 0x48;

/** Completes a page synchronously, since everything is in memory. */
export function provePage<Proof>({ stored }: MemoryBalloon, reads: Reads<Draft<Proof>>, sign: Sign) {
  let step = reads.next();
  while (!step.done) step = reads.next();
  const { wanted, finish } = step.value;
  const { proof, snapshot } = finish(
    wanted.map((version) => stored.get(version)),
    sign,
  );
  return { proof, signedSnapshot: sign(snapshot.version) };
}

/** Pass `tree` to simulate a forged hyper tree. Reopening `values` restores only the trees. */
export function memoryBalloon(hash: Hash, values = memoryValues(), tree?: HyperTree): MemoryBalloon {
  const history = openView(hash, values);
  const header = (version: number): Uint8Array => values.get(rowKey(HEADER, version))!;
  const labelIndex = rebuildIndex(history, (from, to) => {
    const versions = versionsFrom(from, to - from);
    return headerRunOf(versions.map(header), concatAll(versions.map((version) => entryAt(history, version))));
  });
  const balloon = new Balloon(history, tree ?? rebuildHyper(history), labelIndex);
  const entries = {
    header,
    headerBytes: (from: number, to: number) => concatAll(versionsFrom(from, to - from).map(header)),
    versionsAround: () => [0, balloon.size] as const,
    time: (version: number) => readEntry(balloon.view, version).time,
    kind: (version: number) => readEntry(balloon.view, version).kind,
  };
  const stored = new Map<number, StoredPayload>();
  const erased = new Map<number, number>();
  let view = EMPTY_VIEW;
  const tenantOf = createTenantCache(hash, () => view.tenantSecret);

  function build({ index, time, ...fields }: TestBatch) {
    const requests: AppendRequest[] = [withScope({ balloon, entries, tenantOf }, requestOf(fields))];
    const context = {
      hash,
      view,
      tenantOf,
      time,
      tables: [],
      versionFirst: balloon.size,
    };
    const { rejections, builder, systemEvent } = admit(context, requests);
    if (rejections[0]) throw new Error(rejections[0].reason);
    return { index, time, systemEvent, scope: requests[0]!.scope, ...builder.build(requests) };
  }

  function write({ writes, headers, versionFirst }: Plan): void {
    values.write(writes);
    values.write(
      splitHeaders(headers).map((value, i) => ({
        type: 'put',
        key: rowKey(HEADER, versionFirst + i),
        value,
      })),
    );
  }

  function apply(input: TestBatch): Snapshot {
    const { systemEvent, scope, payloads, ...batch } = build(input);
    const plan = balloon.plan(batch);
    write(plan);
    balloon.commit(plan);
    for (const row of payloads) stored.set(row.version, row);
    if (!systemEvent) return plan.snapshot;
    values.write(systemEvent.writes);
    view = systemEvent.view;
    for (const version of scope?.covered ?? []) {
      stored.delete(version);
      erased.set(version, erased.get(version) ?? systemEvent.version);
    }
    return plan.snapshot;
  }

  const payloads = {
    erasedBy: (version: number) => erased.get(version),
    read: (versions: readonly number[]) => Promise.resolve(versions.map((version) => stored.get(version))),
  };
  const systemPayload = (version: number) => readSystemEvent(values, version)?.payload;
  return { balloon, values, stored, entries, payloads, tenantOf, systemPayload, build, write, apply };
}
