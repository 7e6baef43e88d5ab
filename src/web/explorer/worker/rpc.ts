// Function calls in both directions over a message port. Arguments and results are plain data.
import { QedError, reasonOf, type ErrorCode } from '../../../core/base/errors.ts';

type Functions = Record<string, (...args: never[]) => unknown>;

export type Call<Remote extends Functions> = <Name extends keyof Remote & string>(
  name: Name,
  ...args: Parameters<Remote[Name]>
) => Promise<Awaited<ReturnType<Remote[Name]>>>;

interface Request {
  readonly id: number;
  readonly name: string;
  readonly args: never[];
}

interface Response {
  readonly id: number;
  readonly value?: unknown;
  /** Cloning an error would drop its code, which tells a failed check from a network error. */
  readonly error?: {
    readonly code?: ErrorCode;
    readonly message: string;
    readonly hint?: string | undefined;
  };
}

interface Port {
  readonly postMessage: (message: unknown) => void;
  readonly addEventListener: (type: 'message', listener: (event: object) => void) => void;
  readonly start: () => void;
}

/** Serves `local` to the other end of the port, and returns a function that calls that end. */
export function connectPort<Remote extends Functions>(port: Port, local: Functions): Call<Remote> {
  const pending = new Map<number, (response: Response) => void>();
  let lastId = 0;

  async function serve({ id, name, args }: Request): Promise<void> {
    try {
      port.postMessage({ id, value: await local[name]!(...args) });
    } catch (caught) {
      const details = caught instanceof QedError ? { code: caught.code, hint: caught.hint } : {};
      port.postMessage({ id, error: { ...details, message: reasonOf(caught) } });
    }
  }
  port.addEventListener('message', (event) => {
    const { data } = event as { readonly data: Request | Response };
    if ('name' in data) void serve(data);
    else pending.get(data.id)?.(data);
  });
  port.start();

  return async (name, ...args): Promise<never> => {
    const id = ++lastId;
    const { value, error } = await new Promise<Response>((resolve) => {
      pending.set(id, resolve);
      port.postMessage({ id, name, args });
    });
    pending.delete(id);
    if (!error) return value as never;
    throw error.code ? new QedError(error.code, error.message, error) : new Error(error.message);
  };
}
