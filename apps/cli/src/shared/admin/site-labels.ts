import { decodeSiteLabels } from '@xylem/policy/labels';
import type { SiteLabelMap } from '@xylem/policy/labels';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';

export async function fetchSiteLabels({ channel, deadlineMs }: Registry, leaf?: string): Promise<SiteLabelMap> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listLabels, { ...page, leaf }, deadlineMs));
  return new Map(pages.flatMap(({ sites }) => sites.map((site) => [site.leaf, decodeSiteLabels(site)] as const)));
}
