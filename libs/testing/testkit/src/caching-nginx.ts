/** A real nginx that stores every response that it may, as a CDN would. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from './eventually.ts';
import { freeAddress } from './ports.ts';
import { guardChild, programPath } from './process.ts';
import { installDebianPackages } from './external-programs.ts';

function nginxConfig(home: string, listen: string, upstreamPort: number): string {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${home}/tmp;`,
  );
  return `daemon off; master_process off; pid ${home}/pid; events {}
    http { access_log ${home}/access.log; ${temporary.join(' ')} proxy_cache_path ${home}/cache keys_zone=cdn:1m;
      server { listen ${listen}; location / {
        proxy_pass http://127.0.0.1:${upstreamPort}; proxy_http_version 1.1; proxy_set_header Host $http_host;
        proxy_cache cdn; proxy_cache_key $host$request_uri; proxy_cache_valid any 10m;
      } } }`;
}

/** Its logs and its cache are written to `home`. */
export async function startCachingNginx(
  home: string,
  upstreamPort: number,
): Promise<{ readonly port: number; readonly stop: () => Promise<void> }> {
  await installDebianPackages('nginx-light');
  const address = await freeAddress();
  writeFileSync(join(home, 'nginx.conf'), nginxConfig(home, address, upstreamPort));
  const args = ['-e', join(home, 'error.log'), '-c', join(home, 'nginx.conf')];
  const nginx = spawn(programPath('nginx', 'nginx-light'), args, { stdio: 'inherit' });
  const exited = once(nginx, 'exit');
  guardChild(nginx, home);
  // nginx writes this file once it listens.
  await eventually('nginx to start', () => existsSync(join(home, 'pid')));
  const stop = async (): Promise<void> => {
    nginx.kill();
    await exited;
  };
  return { port: Number(address.split(':')[1]), stop };
}
