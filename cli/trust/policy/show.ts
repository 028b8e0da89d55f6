import type { Deployer } from '../../../protocol/index.ts'

/** One deployer entry of a policy on one line. */
export const grantText = ({ key, apps, groups, secrets }: Deployer): string =>
  `${key} deploys ${apps.join(', ')} to ${groups.join(', ')}; ${secrets.length === 0 ? 'no secrets' : `secrets ${secrets.join(', ')}`}`
