// What the usage tests of both tiers share.
import { OPERATOR_KEY } from '../../../../testutils/fixtures/servers.ts';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';
import { type Node } from '../../runtime/node.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { versionsFrom } from '../../state/payloads.ts';

export const failToAppend = () => Promise.reject(new Error('no leader'));

export function logged({ reader }: Node, kind: number): object[] {
  return versionsFrom(0, (reader.version ?? -1) + 1)
    .filter((version) => reader.entry(version).kind === kind)
    .map((version) => ({
      ...(JSON.parse(decodeUtf8(reader.systemPayload(version)!)!) as object),
      writer: decodeHeader(reader.header(version))?.writer,
    }));
}

export function post(
  address: string | null,
  path: string,
  body: object | string,
  headers = {},
): Promise<Response> {
  const isRaw = typeof body === 'string';
  const type = isRaw ? 'application/octet-stream' : 'application/json';
  return fetch(`http://${address}${path}`, {
    method: 'POST',
    headers: { 'api-key': OPERATOR_KEY, 'content-type': type, ...headers },
    body: isRaw ? body : JSON.stringify(body),
  });
}
