export * as admin from './gen/xylem/admin/v1/admin.ts';
export { AdminServiceService as AdminService } from './gen/xylem/admin/v1/admin.ts';
export { fetchAllPages } from './paging.ts';
