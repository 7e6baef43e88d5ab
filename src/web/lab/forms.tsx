// The add form and the event list of a member.
import { useState } from 'preact/hooks';
import { asQedError } from '../console/hooks.tsx';
import { fieldOf } from '../console/components.tsx';
import { sentence, formatShortTime } from '../console/format.ts';
import { type EventView } from './recent-events.ts';

export function AddForm({ add }: { readonly add: (key: string, value: string) => Promise<number> }) {
  const [status, setStatus] = useState<{ readonly isGood: boolean; readonly text: string }>();
  return (
    <section>
      <h2>Add an event</h2>
      <form
        class="pair"
        onSubmit={(event) => {
          event.preventDefault();
          const form = event.currentTarget;
          setStatus(undefined);
          add(fieldOf(form, 'key'), fieldOf(form, 'value')).then(
            (version) => setStatus({ isGood: true, text: `Logged at version ${version}` }),
            (error: unknown) => setStatus({ isGood: false, text: sentence(asQedError(error).message) }),
          );
        }}
      >
        <label>
          Key
          <input name="key" required maxLength={100} defaultValue="test" autocomplete="off" />
        </label>
        <label>
          Value
          <input name="value" required maxLength={1_000} defaultValue="value" autocomplete="off" />
        </label>
        <button type="submit" class="primary">
          Add
        </button>
      </form>
      <p class="quiet" role="status">
        {status?.text ?? (
          <>
            Or in the console of your browser: <code>qed.add('test', 'value')</code>
          </>
        )}
      </p>
    </section>
  );
}

export function Events({ events }: { readonly events: readonly EventView[] }) {
  if (events.length === 0) return null;
  const now = Date.now();
  return (
    <section>
      <h2>Latest events</h2>
      <ol class="events" reversed>
        {events.map(({ version, time, text }) => (
          <li key={version}>
            <span>{version}</span>
            <time dateTime={new Date(time).toISOString()}>{formatShortTime(time, now)}</time>
            <span class="event">{text}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
