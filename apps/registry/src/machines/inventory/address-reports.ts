/** Validates an agent's reports of its nodes' addresses and of the root cluster addresses that it uses. */
import { isName, isPort, MAX_PORTS_PER_NODE, parseAddressLabel } from '@xylem/base';
import { MAX_ROOT_ADDRESSES } from '@xylem/net';
import { MAX_CHECKED_UPSTREAMS } from '@xylem/policy';
import * as z from 'zod';

const MAX_HOSTS = 1_024;
const addresses = z.array(z.string().refine((label) => parseAddressLabel(label) !== undefined)).max(32);
const ports = z.array(z.int().refine((port) => port === 0 || isPort(port))).max(MAX_PORTS_PER_NODE);
const host = z
  .object({
    node: z.string().refine(isName),
    dnsName: z.string().regex(/^[\x21-\x7e]{0,253}$/),
    addresses,
    isLocal: z.boolean(),
    ports,
    hostPorts: ports,
  })
  .refine((each) => each.ports.length === each.hostPorts.length);
const failedAppCheck = z.object({
  node: z.string().regex(/^[\x21-\x7e]{1,253}$/),
  port: z.int(),
  outcome: z.string().refine(isName),
});

/** An invalid report becomes an empty one, in which the addresses of all nodes are unknown. */
export const addressReportSchema = z
  .object({
    hosts: z.array(host).max(MAX_HOSTS),
    machineAddresses: addresses,
    offersNetworks: z.boolean().optional(),
    enforcesAppRules: z.boolean().optional(),
    failedAppChecks: z
      .object({ checks: z.array(failedAppCheck).max(MAX_CHECKED_UPSTREAMS) })
      .optional()
      .catch(undefined),
  })
  .catch({ hosts: [], machineAddresses: [] })
  .optional();

const rootAddress = z.string().regex(/^[\x21-\x7e]{0,260}$/);

/**
 * An invalid report is treated as missing, so it is assumed that the agent may use any of the root cluster's addresses.
 */
export const rootReportSchema = z
  .object({
    configured: rootAddress,
    inUse: rootAddress,
    known: z.array(rootAddress).max(4 * MAX_ROOT_ADDRESSES),
    learns: z.boolean(),
    acceptedPort: z.int(),
  })
  .optional()
  .catch(undefined);
