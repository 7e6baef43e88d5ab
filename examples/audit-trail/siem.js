// Stands in for a customer's SIEM and bucket: prints what it receives with the right credential.
// Unlike a real bucket, it checks only the ID of the access key.
import { createServer } from 'node:http';
import { createGunzip } from 'node:zlib';

const server = createServer((request, response) => {
  const { authorization = '' } = request.headers;
  const isObject = authorization.includes('Credential=demo/');
  if (!isObject && authorization !== 'Bearer demo') return void response.writeHead(401).end();
  if (isObject) console.log(`object ${request.url}`);
  (isObject ? request.pipe(createGunzip()) : request)
    .on('data', (bytes) => process.stdout.write(bytes))
    .on('error', () => response.writeHead(400).end())
    .on('end', () => response.setHeader('etag', '"stored"').end());
});

server.listen(Number(process.env.PORT ?? 3001), '127.0.0.1', () =>
  console.log(`listening at http://127.0.0.1:${server.address().port}`),
);
