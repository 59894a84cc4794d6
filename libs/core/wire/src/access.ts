export * as access from './gen/xylem/access/v1/access.ts';
export { AccessServiceService as AccessService } from './gen/xylem/access/v1/access.ts';
export { selectPage } from './paging.ts';
