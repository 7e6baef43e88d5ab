// Sends an admin request to the API, with retries while a node starts or a leader is elected.
import { QedError } from '../../src/base/errors.ts';
import { openSession } from '../../src/client/client.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { deadline } from '../../src/client/session.ts';
import { changeUnknown } from '../cli/admin.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { readConnection, type ConnectionFlags } from './connect.ts';

export async function sendAdminRequest(
  flags: ConnectionFlags,
  context: ProcessContext,
  request: ApiRequest,
): Promise<unknown> {
  const { options, close } = readConnection(flags, context);
  try {
    // Only the deadline ends an attempt: a slow change could otherwise overtake its retry.
    const session = openSession({
      ...options,
      trust: 'none',
      maxAgeMs: undefined,
      discover: false,
      attemptMs: Infinity,
    });
    const isWrite = request.method === 'POST';
    return await session.caller.callJson({ ...request, isWrite }, deadline(session));
  } catch (error) {
    // The SDK's message is about events and their idempotency key.
    const isUnknown = error instanceof QedError && error.code === 'outcome-unknown';
    throw isUnknown && error.cause instanceof QedError ? changeUnknown(error.cause) : error;
  } finally {
    await close();
  }
}
