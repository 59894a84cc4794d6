/** The agent's `databases`, and the nodes that represent them. */
import { formatHostPort, parseAddress, quoteAddress } from '@xylem/net';
import { parseServiceAddress, readableFile } from '@xylem/service';
import * as z from 'zod';
import { DATABASE_PORTS } from '../nodes/list.ts';
import type { DatabaseEntry, ListedNode } from '../nodes/list.ts';
import { reportedLabelsSchema } from './reported-labels.ts';
import { dnsLabelSchema } from './nodes.ts';

const fields = z.strictObject({
  name: dnsLabelSchema('database node name').describe('the node name that users dial'),
  protocol: z.enum(['postgres', 'mysql']).describe('mysql includes MariaDB'),
  address: z.string().describe("the server's host, host:port or unix:/path/to/socket"),
  port: z.int().min(1).max(65_535).optional().describe('the port that users dial; the default is 5432 or 3306'),
  user: z.string().min(1).describe('an account that may create accounts and grant the roles that the policy names'),
  passwordFile: readableFile()
    .optional()
    .describe('file (mode 0600) containing the password of the account named in user'),
  passwordCommand: z
    .array(z.string(), { error: 'expected a list of the program and its arguments, such as [pass, show, orders]' })
    .refine(([program]) => Boolean(program), 'must start with the name of a program')
    .optional()
    .describe('program and arguments that print the password, instead of passwordFile'),
  database: z
    .string()
    .min(1)
    .optional()
    .describe('database for administration, and for clients that do not specify a database'),
  tls: z
    .enum(['verify-full', 'verify-ca', 'require', 'off'])
    .optional()
    .describe('TLS to the server; the default is verify-full, or off for a Unix socket'),
  caFile: readableFile().optional().describe("CA certificates of the server; the default is the system's"),
  serverName: z
    .string()
    .min(1)
    .optional()
    .describe("name in the server's certificate; the default is the host in address"),
  fixedAccount: z
    .boolean()
    .default(false)
    .describe('log everyone in with the account named in user, and create no accounts'),
  accountSite: dnsLabelSchema('site name')
    .optional()
    .describe('earlier name of the site, whose personal accounts stay in use after a rename'),
  secretFile: readableFile()
    .optional()
    .describe('file (mode 0600) with the secret from which agents derive passwords; the default is passwordFile'),
  labels: reportedLabelsSchema.optional().describe('self-reported labels of this node, which override those in labels'),
});

export const databaseSchema = fields.transform((entry, context): DatabaseEntry => {
  const reject = (key: string, message: string): void => context.addIssue({ code: 'custom', path: [key], message });
  const { protocol, passwordFile, passwordCommand, secretFile, fixedAccount, caFile } = entry;
  const isSocket = entry.address.startsWith('unix:');
  const { port = DATABASE_PORTS[protocol], tls = isSocket ? 'off' : 'verify-full' } = entry;
  const parsed = isSocket ? parseServiceAddress(entry.address) : parseAddress(entry.address, DATABASE_PORTS[protocol]);
  if (parsed === undefined || ('port' in parsed && parsed.port === 0))
    reject('address', `${quoteAddress(entry.address)} is not an address; write host, host:port or unix:/path`);
  if ((passwordFile === undefined) === (passwordCommand === undefined))
    reject('passwordFile', 'set exactly one of passwordFile and passwordCommand');
  else if (passwordCommand !== undefined && secretFile === undefined && !fixedAccount)
    reject(
      'secretFile',
      'is required with passwordCommand; generate a secret with openssl rand -hex 32, and copy it to every agent of this database',
    );
  if (caFile !== undefined && !tls.startsWith('verify'))
    reject('caFile', `has no effect with tls: ${tls}; set tls to verify-full, or remove this key`);
  if (caFile === undefined && tls === 'verify-ca')
    reject('caFile', 'is required with tls: verify-ca, because anyone can get a certificate from a public CA');
  return { ...entry, port, tls, address: parsed && 'host' in parsed ? formatHostPort(parsed) : entry.address };
});

export function toDatabaseNode({ labels, ...database }: DatabaseEntry): ListedNode {
  const { name, port, address } = database;
  return { name, ports: [{ port, address }], database, ...(labels && { labels }) };
}
