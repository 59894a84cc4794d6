import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttp } from 'node:http';
import type { Server } from 'node:http';
import { createServer as createHttps } from 'node:https';
import { join } from 'node:path';

const GIT_USER = ['-c', 'user.name=test', '-c', 'user.email=test@example.org'];

/**
 * Writes a static site that supports `git clone http://.../repo.git` and `npm install greeting`, with a page that loads
 * a script from another origin.
 *
 * @param site Base URL that clients use.
 * @param script URL of the script.
 */
export function writeSite(directory: string, site: string, script: string): void {
  const git = (...args: readonly string[]): unknown => execFileSync('git', [...GIT_USER, ...args], { cwd: directory });
  mkdirSync(join(directory, 'package'), { recursive: true });
  writeFileSync(join(directory, 'package/package.json'), '{"name":"greeting","version":"1.0.0"}');
  execFileSync('tar', ['czf', 'greeting.tgz', 'package'], { cwd: directory });
  const dist = { tarball: `${site}/greeting.tgz` };
  const versions = { '1.0.0': { name: 'greeting', version: '1.0.0', dist } };
  writeFileSync(
    join(directory, 'greeting'),
    JSON.stringify({ name: 'greeting', 'dist-tags': { latest: '1.0.0' }, versions }),
  );
  writeFileSync(join(directory, 'page.html'), `<!doctype html><p>plain</p><script src="${script}"></script>`);
  git('init', '-q', 'package');
  git('-C', 'package', 'add', '.');
  git('-C', 'package', 'commit', '-qm', 'first');
  git('clone', '-q', '--bare', 'package', 'repo.git');
  git('-C', 'repo.git', 'update-server-info');
}

/**
 * Serves the files in a directory, over TLS if credentials are given. `/script.js` is generated, `/cut` ends with a
 * reset, and `Expect: 100-continue` is rejected with 413.
 */
export function serveSite(directory: string, tls?: { readonly cert: Buffer; readonly key: Buffer }): Server {
  const handle: Parameters<typeof createHttp>[1] = ({ url = '/' }, response) => {
    const path = new URL(url, 'http://site').pathname;
    if (path === '/script.js') return response.end("document.body.append('and by script')");
    if (path === '/cut') {
      response.socket?.write('HTTP/1.0 200 OK\r\n\r\nhalf');
      return void setTimeout(() => response.socket?.resetAndDestroy(), 50);
    }
    try {
      const content = readFileSync(join(directory, path));
      response
        .setHeader('content-type', path.endsWith('.html') ? 'text/html' : 'application/octet-stream')
        .end(content);
    } catch {
      response.writeHead(404).end();
    }
    return undefined;
  };
  const server = tls === undefined ? createHttp(handle) : createHttps(tls, handle);
  return server.on('checkContinue', (_request, response) => response.writeHead(413).end());
}
