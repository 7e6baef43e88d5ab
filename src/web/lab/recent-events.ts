// The newest events of a member. Payloads are read asynchronously, but pages render synchronously.
import { decodeUtf8 } from '../../core/crypto/encoding.ts';
import { type StateReader } from '../../server/state/state-machine.ts';

export interface EventView {
  readonly version: number;
  readonly time: number;
  readonly text: string;
}

const EVENTS_SHOWN = 8;

export function createRecentEvents({ balloon, entries, payloads }: StateReader, onChange: () => void) {
  let events: readonly EventView[] = [];

  async function read(): Promise<void> {
    const { size } = balloon;
    const versions = Array.from({ length: Math.min(EVENTS_SHOWN, size) }, (_, at) => size - 1 - at);
    const rows = await payloads.read(versions);
    if (size <= (events[0]?.version ?? -1)) return;
    events = versions.map((version, at) => ({
      version,
      time: entries.time(version),
      text: (rows[at] && decodeUtf8(rows[at].payload)) ?? '',
    }));
  }

  // The read fails if the member is closed meanwhile.
  return { events: () => events, refresh: () => void read().then(onChange, onChange) };
}
