/** What every connection needs of databases, so that their clients can use TLS and are told why they are refused. */
import type { CliFeature } from '@xylem/client/feature';
import { parseDatabaseProtocol } from '@xylem/client/cluster/known-databases';
import { DatabaseClientEndpoint } from './client-endpoint.ts';
import { refuseDatabaseClient } from './refusal.ts';

export const FEATURE: CliFeature = {
  wrapClient(socket, grant) {
    const protocol = parseDatabaseProtocol(grant?.databaseProtocol);
    return protocol && new DatabaseClientEndpoint(socket, protocol);
  },
  refuseClient: refuseDatabaseClient,
};
