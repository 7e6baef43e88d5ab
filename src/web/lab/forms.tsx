// The add form and the event list of a member.
import { useState } from 'preact/hooks';
import { asQedError } from '../shared/hooks.tsx';
import { fieldOf, onSubmit } from '../shared/components.tsx';
import { sentence } from '../shared/format.ts';
import { type EventView } from './recent-events.ts';

export function AddForm({ add }: { readonly add: (key: string, value: string) => Promise<number> }) {
  const [status, setStatus] = useState<string>();
  function submit(form: HTMLFormElement): void {
    setStatus(undefined);
    add(fieldOf(form, 'key'), fieldOf(form, 'value')).then(
      (version) => setStatus(`Logged at version ${version}`),
      (error: unknown) => setStatus(sentence(asQedError(error).message)),
    );
  }
  return (
    <section>
      <h2>Add an event</h2>
      <form class="ask" onSubmit={onSubmit(submit)}>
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
        {status ?? (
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
  return (
    <section>
      <h2>Latest events</h2>
      <table>
        <tbody>
          {events.map(({ version, time, text }) => (
            <tr key={version}>
              <td>{version}</td>
              <td class="quiet">{new Date(time).toLocaleTimeString()}</td>
              <td class="event">{text}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
