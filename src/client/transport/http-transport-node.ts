// The default transport on Node.js. It has no dependencies, and takes a fraction of the CPU time of
// `fetch`. Node's global agents keep connections alive without keeping the process alive.
import http from 'node:http';
import https from 'node:https';
import { concatAll } from '../../crypto/encoding.ts';
import { flatHeaders, responseBytesMax, responseTooLarge, type Transport } from './transport.ts';

export const httpTransport: Transport = (method, url, headers, body, signal) =>
  new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const target = new URL(url);
    const request = (target.protocol === 'https:' ? https : http).request(target, { method, headers });
    const fail = (error: Error): void => {
      reject(error);
      request.destroy();
    };
    const abort = (): void => fail(new Error('the request was aborted'));
    signal.addEventListener('abort', abort);
    request.on('close', () => signal.removeEventListener('abort', abort));
    // Node.js otherwise closes the request on status 101 without a response or an error.
    request.on('upgrade', (_response, socket) => {
      socket.destroy();
      fail(new Error('unexpected protocol upgrade'));
    });
    request.on('error', fail).on('response', (response) => {
      const parts: Uint8Array[] = [];
      let bytesLeft = responseBytesMax(url);
      response.on('error', fail).on('data', (part: Uint8Array) => {
        bytesLeft -= part.length;
        if (bytesLeft < 0) fail(responseTooLarge(url));
        else parts.push(part);
      });
      response.on('end', () => {
        const status = response.statusCode ?? 0;
        resolve({ status, headers: flatHeaders(response.headers), bytes: concatAll(parts) });
      });
    });
    request.end(body);
  });
