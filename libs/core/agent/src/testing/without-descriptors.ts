/** Uses up every file descriptor, and prints how dials, lookups and file reads then fail. Run it with a low limit. */
import { openSync } from 'node:fs';
import { connect } from 'node:tls';
import { errorMessage } from '@xylem/base';
import { descriptorLimit, openTls } from '@xylem/net';
import { readKeyFile } from '@xylem/pki';
import { connectNode } from '../nodes/connect.ts';

const { stdout } = process;
descriptorLimit();
try {
  for (;;) openSync('/dev/null', 'r');
} catch {
  // None is left.
}
const dialNode = async (host: string): Promise<string> => {
  const { signal } = new AbortController();
  const result = await connectNode({ address: { host, port: 1 }, timeoutMs: 5_000, signal });
  return result.kind === 'failed' ? `${result.outcome}: ${result.detail}` : result.kind;
};
const dialServer = (address: string): Promise<string> =>
  openTls({ address }, (socket) => connect({ socket })).then(() => 'connected', errorMessage);
const results = {
  node: await dialNode('127.0.0.1'),
  nodeName: await dialNode('node.localhost'),
  server: await dialServer('127.0.0.1:1'),
  serverName: await dialServer('localhost:1'),
  file: await Promise.resolve(import.meta.filename)
    .then(readKeyFile)
    .catch(errorMessage),
};
stdout.write(JSON.stringify(results));
