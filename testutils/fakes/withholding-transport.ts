// A transport to a node that withholds every payload with the text `event-2`.
import { fieldsOf } from '../../src/core/base/json.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { readableText } from '../reference/compact.ts';

export const withholding: Transport = async (...request) => {
  const response = await fetchTransport()(...request);
  const text = readableText(Buffer.from(response.bytes).toString());
  const json: unknown = JSON.parse(text, (_, value: unknown) =>
    String(fieldsOf(value)['event']).includes('event-2')
      ? { ...fieldsOf(value), event: undefined, labels: undefined, tenant: undefined }
      : value,
  );
  return { ...response, bytes: Buffer.from(JSON.stringify(json)) };
};
