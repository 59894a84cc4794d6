import { accessSync, constants, statSync } from 'node:fs';
import { errorCode, foldCase, isName } from '@xylem/base';
import { formatHostPort, parseAddress, parseHostPort, quoteAddress } from '@xylem/net';
import type { HostPort } from '@xylem/net';
import { maxSocketPathBytes, parseNamedPipe, usesNamedPipes } from '@xylem/platform';
import * as z from 'zod';

/** The address of a server: a host and port, or the path of a local Unix socket or named pipe. */
export type ServiceAddress = HostPort | { readonly path: string };

/**
 * Parses `host:port`, `unix:/run/docker.sock`, or on Windows `npipe:////./pipe/docker_engine`. Returns undefined for
 * anything else.
 */
export function parseServiceAddress(text: string): ServiceAddress | undefined {
  const pipe = usesNamedPipes() && text.startsWith('npipe:') ? parseNamedPipe(text) : undefined;
  if (pipe !== undefined) return { path: pipe };
  if (!text.startsWith('unix:/')) return parseHostPort(text);
  const path = text.slice('unix:'.length);
  return Buffer.byteLength(path) <= maxSocketPathBytes() && !path.includes('\0') ? { path } : undefined;
}

/**
 * An address to dial, in any form that `parseAddress` accepts; the result is `host:port`.
 *
 * @param options.example Shown in errors. Its port is the default port.
 */
export function address(options: { readonly example: string }) {
  const defaultPort = parseHostPort(options.example)?.port;
  return hostPort(options.example, false, (text) => parseAddress(text, defaultPort));
}

/** Returns a schema for a listen address. Port 0 selects a free port, and `:7200` means `[::]:7200`. */
export function listenAddress(example: string) {
  return hostPort(example, true, (text) => parseHostPort(text.trim().replace(/^:(?=\d+$)/, '[::]:')));
}

function hostPort(example: string, allowPortZero: boolean, parse: (text: string) => HostPort | undefined) {
  return z
    .string()
    .overwrite((text) => {
      const parsed = parse(text);
      return parsed === undefined ? text : formatHostPort(parsed);
    })
    .superRefine((text, context) => {
      const parsed = parseHostPort(text);
      const remedy = `write host:port, for example ${example}`;
      if (parsed === undefined)
        context.addIssue({ code: 'custom', message: `invalid address ${quoteAddress(text)}; ${remedy}` });
      else if (parsed.port === 0 && !allowPortZero)
        context.addIssue({ code: 'custom', message: `port 0 is valid only for listening; ${remedy}` });
    });
}

/** Returns a schema for the name of a leaf cluster, agent, root proxy, registry or node: a lower-cased DNS label. */
export function name() {
  return z
    .string()
    .overwrite(foldCase)
    .superRefine((text, context) => {
      if (!isName(text)) {
        const remedy = 'use 1 to 63 letters, digits or hyphens, starting and ending with a letter or digit';
        context.addIssue({ code: 'custom', message: `invalid name ${JSON.stringify(text)}; ${remedy}` });
      }
    });
}

/** A DNS name; the result is in lower case, without a trailing dot. */
export function domainName() {
  return z
    .string()
    .overwrite((text) => foldCase(text).replace(/(?<=[^.])\.$/, ''))
    .superRefine((text, context) => {
      if (text.endsWith('.') || text.includes('_') || parseHostPort(`${text}:0`)?.host !== text) {
        context.addIssue({
          code: 'custom',
          message: `invalid DNS name ${JSON.stringify(text)}; use a name such as xylem.internal`,
        });
      }
    });
}

/** Path of a file that exists and that this process may read. */
export function readableFile() {
  return z.string().superRefine((path, context) => {
    const problem = fileProblem(path);
    if (problem !== undefined) context.addIssue({ code: 'custom', message: `${JSON.stringify(path)} ${problem}` });
  });
}

function fileProblem(path: string): string | undefined {
  try {
    if (statSync(path).isDirectory()) return 'is a directory; specify a file';
    accessSync(path, constants.R_OK);
    return undefined;
  } catch (error) {
    const code = errorCode(error);
    if (code === 'ENOENT' || code === 'ENOTDIR')
      return 'does not exist; check the path, which is relative to the working directory';
    return 'cannot be read by this user; check its owner and mode';
  }
}

/** A duration in whole milliseconds. */
export function durationMs(options: { readonly min?: number; readonly max?: number } = {}) {
  const { min = 1, max = 2 ** 31 - 1 } = options;
  return z.number().superRefine((value, context) => {
    if (!Number.isInteger(value) || value < min || value > max) {
      context.addIssue({
        code: 'custom',
        message: `${value} is not a whole number of milliseconds from ${min} to ${max}`,
      });
    }
  });
}

/** An http or https base URL. */
export function httpUrl(example: string) {
  return z.string().superRefine((text, context) => {
    const url = URL.canParse(text) ? new URL(text) : undefined;
    if (url === undefined || (url.protocol !== 'http:' && url.protocol !== 'https:')) {
      context.addIssue({
        code: 'custom',
        message: `invalid URL ${JSON.stringify(text)}; use an http or https URL such as ${example}`,
      });
    } else if (url.username !== '' || url.password !== '') {
      context.addIssue({
        code: 'custom',
        message: 'the URL must not contain a user name or password; secrets are read from files only',
      });
    }
  });
}
