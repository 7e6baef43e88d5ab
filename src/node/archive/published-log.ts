// A node's log as the publisher of its archive sees it.
import { type Part } from '../../archive/manifest.ts';
import { type PublishedLog } from '../../archive/publish/publisher.ts';
import { REPAIR_HINT } from '../../archive/publish/ownership.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { QedError } from '../../base/errors.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import {
  readBlock,
  readObject,
  type EncodedObject,
  type ObjectSource,
  type PayloadsDescriptor,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { payloadsFooter, readPayloads } from '../../storage/sealed/payloads-object.ts';
import { type Node, type NodeContext } from '../node.ts';
import { verifiedPayloads } from '../read/payload-matches.ts';
import { payloadsOf } from './archived-objects.ts';

type Context = Pick<NodeContext, 'state' | 'hash'>;

export function publishedLog(
  { identity, reader, archiveFloor }: Node,
  context: Context,
  store: ObjectStore,
  checkpoint: () => string | undefined,
): PublishedLog {
  const { state } = context;
  const { sealed, balloon } = state;
  return {
    signer: identity.signer,
    checkpoint,
    segmentLength: sealed.segmentLength,
    readFloor: archiveFloor.read,
    raiseFloor: archiveFloor.raise,
    hasEvicted: () => Promise.resolve(sealed.all().some(({ isLocal }) => !isLocal)),
    async isPrefix({ size, root }) {
      if (size > balloon.size) return false;
      return reader.load([size - 1], () => equalBytes(reader.snapshot(size - 1).historyDigest, root));
    },
    sealed: (range) => sealedObjects(context, range),
    render: (range) => sealed.render(range),
    revision: (range) => sealed.revision(range),
    fillWithheld: (part) => fillWithheld(context, store, part),
    async hasErasure({ first, end }) {
      for await (const { kind } of state.systemEvents(first, end)) if (kind === KIND.erasure) return true;
      return false;
    },
    async lastCheckpoint({ first, end }) {
      const size = end === balloon.size ? end : await state.batchStart(end);
      return size > first ? (await reader.covering(size - 1)).signedSnapshot.checkpoint : undefined;
    },
  };
}

async function* sealedObjects(
  { state: { sealed } }: Context,
  { first, end }: VersionRange,
): AsyncGenerator<EncodedObject> {
  if (sealed.end < end || !sealed.isSettled(first)) await sealed.seal();
  const segment = sealed.at(first);
  const changing = new QedError('busy', `the files of versions ${first} to ${end - 1} are being rewritten`);
  if (!segment) throw changing;
  if (!segment.isLocal)
    throw new QedError('archive-damaged', `the archive lacks the evicted versions ${first} to ${end - 1}`, {
      hint: REPAIR_HINT,
    });
  const files: ObjectSource[] = [segment.entries, ...segment.payloads];
  for (const file of files)
    yield await readObject(sealed.codec, file).catch((error: unknown) => {
      throw sealed.at(first) === segment ? error : changing;
    });
}

async function fillWithheld(context: Context, store: ObjectStore, part: Part): Promise<void> {
  const withheld = new Set((await context.state.sealed.absences(part)).withheld);
  if (withheld.size === 0) return;
  for (const source of payloadsOf(store, part))
    // Replacing a damaged block loses nothing. An outage must stop the replacement.
    await unlessDamaged(() => copyPayloads(context, source, withheld));
}

async function copyPayloads(
  context: Context,
  source: ObjectSource<PayloadsDescriptor>,
  wanted: ReadonlySet<number>,
): Promise<void> {
  const { sealed, payloads, flush } = context.state;
  const index = await readBlock(source, payloadsFooter(sealed.codec, source));
  const blocks = index.blocks().filter(({ versions }) => versions.some((version) => wanted.has(version)));
  for (const block of blocks) {
    const rows = (await unlessDamaged(() => readPayloads(source, [block]))) ?? [];
    const found = rows.filter(({ version }) => wanted.has(version));
    payloads.add(verifiedPayloads(context, found));
  }
  await flush();
}
