// The prompt for an API key.
import { fieldOf, onSubmit } from '../shared/components.tsx';

interface SignInProps {
  /** Why the current key is not enough. */
  readonly problem?: string | undefined;
  readonly onApiKey: (key: string) => void;
}

export function SignIn({ problem, onApiKey }: SignInProps) {
  return (
    <form class="card narrow" onSubmit={onSubmit((form) => onApiKey(fieldOf(form, 'api-key').trim()))}>
      <h1>Sign in</h1>
      {problem === undefined ? (
        <p>Enter an API key. It needs the read scope to see events, or the admin scope to change settings.</p>
      ) : (
        <p class="note warn" role="alert">
          {problem}
        </p>
      )}
      <label>
        API key
        <input name="api-key" type="password" required autoComplete="off" ref={focusOnce} />
      </label>
      <button type="submit" class="primary">
        Sign in
      </button>
      <p class="quiet">The key is sent only to this node, and is kept until you close this tab.</p>
    </form>
  );
}

const focusOnce = (input: HTMLInputElement | null): void => input?.focus();
