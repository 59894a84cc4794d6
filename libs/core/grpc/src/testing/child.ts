import { json } from 'node:stream/consumers';
import { memoryTlsSource } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { GrpcChannel } from '../channel.ts';
import { handleStream } from '../handlers.ts';
import { GrpcServer } from '../server.ts';
import { Echo } from './echo.ts';
import { SERVER_NAME } from './pair.ts';

/**
 * A child process for tests to kill. `serve` runs an echo server and prints its port. `dial <port>` opens an echo
 * stream, sends one message and prints the response. The certificate is read from standard input.
 */

const [mode, port] = process.argv.slice(2);
const tls = memoryTlsSource((await json(process.stdin)) as TlsMaterial);

if (mode === 'serve') {
  const echo = handleStream(Echo.stream, async (stream) => {
    for await (const message of stream) stream.send(message);
  });
  const server = new GrpcServer({ tls, services: [echo] });
  console.log(await server.listen('127.0.0.1:0'));
} else {
  const channel = new GrpcChannel({ address: `127.0.0.1:${port}`, tls, serverName: SERVER_NAME });
  await channel.connect();
  const stream = channel.stream(Echo.stream);
  stream.send(Buffer.from('alive'));
  for await (const message of stream) console.log(message.toString());
}
