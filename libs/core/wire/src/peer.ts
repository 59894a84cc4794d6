export * as peer from './gen/xylem/peer/v1/peer.ts';
export { PeerServiceService as PeerService } from './gen/xylem/peer/v1/peer.ts';
