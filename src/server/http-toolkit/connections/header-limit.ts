// Refuses a request with absurdly many headers. Node silently drops every header after the 1,000th,
// so a client could otherwise push out one that a proxy has added, such as Qed-Public-Client.
import { type IncomingMessage, type RequestListener } from 'node:http';

export const HEADERS_MAX = 200;

const REFUSAL = JSON.stringify({
  code: 'bad-request',
  message: `the request has more than ${HEADERS_MAX} headers`,
  hint: 'Send fewer headers.',
});

export function hasTooManyHeaders({ rawHeaders }: Pick<IncomingMessage, 'rawHeaders'>): boolean {
  // The list has a name and a value for each header, also for a repeated one.
  return rawHeaders.length > 2 * HEADERS_MAX;
}

/** Responds with 431 to such a request, which `listener` then never sees. */
export function limitHeaders(listener: RequestListener): RequestListener {
  return (request, response) => {
    if (!hasTooManyHeaders(request)) {
      listener(request, response);
      return;
    }
    response.writeHead(431, { 'content-type': 'application/json; charset=utf-8', connection: 'close' });
    response.end(REFUSAL);
  };
}
