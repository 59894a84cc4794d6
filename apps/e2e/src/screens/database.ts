import { withRecordedSession } from '@xylem/databases/e2e/recorded-session';
import { Pictures } from './pictures.ts';

export function captureDatabase(directory: string): Promise<void> {
  return withRecordedSession(async (page, origin) => {
    const pictures = new Pictures(page, directory);
    await page.getByRole('searchbox').fill('orders');
    await page.getByRole('button', { name: 'Connect to orders.berlin' }).click();
    await pictures.take('database-connect');
    await page.goto(`${origin}/recordings`);
    await page.getByRole('link', { name: 'Database shop on orders.berlin' }).click();
    await page.getByRole('region', { name: 'Statements' }).waitFor();
    await pictures.take('database-statements');
    await page.goto(`${origin}/access-report?target=berlin`);
    await page.getByText('Database roles: reader').first().waitFor();
    await pictures.take('database-report');
  });
}
