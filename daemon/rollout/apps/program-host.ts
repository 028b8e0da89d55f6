import { isIPv4 } from 'node:net'
import { join } from 'node:path'
import { settings } from '../../../protocol/index.ts'
import { APP_DATA } from '../../base/state/index.ts'
import type { NodeLabels } from '../../cluster/trust/index.ts'
import { createOwnUsers, FreePorts, type ProgramHost } from '../../host/drivers/index.ts'
import { IngressDirectory } from '../../host/ingress/index.ts'
import type { Secrets } from '../../host/secrets/index.ts'
import type { Images } from '../../images/index.ts'
import { endpointOf, expandWildcard, parseAddress } from '../../network/index.ts'
import type { HostConfig } from '../host-config.ts'

/** Creates the host interface that drivers use to run a program: variables, data directory and secrets. */
export function createProgramHost(init: {
  readonly config: HostConfig
  readonly labels: () => Promise<NodeLabels>
  readonly images: Pick<Images, 'get'>
  readonly secrets: Pick<Secrets, 'resolve' | 'redact'> & Partial<Pick<Secrets, 'conceal'>>
}): ProgramHost {
  const { config, images, secrets } = init
  return {
    async variables() {
      const { zone, group, tags } = await init.labels()
      return {
        ...Object.fromEntries(
          Object.entries(tags).map(([key, value]) => [settings.tagVariable(key), value.replaceAll('\0', '')]),
        ),
        FLEET_NODE_NAME: config.name,
        FLEET_ADDRESS: addressOf(config),
        FLEET_ZONE: zone,
        FLEET_GROUP: group,
      }
    },
    dataDirectory: layer => join(config.dataDir, APP_DATA, layer),
    manifestOf: image => images.get(image)?.manifest,
    releaseUsers: config.releaseUsers,
    ownUsers: createOwnUsers(config.dataDir),
    freePorts: new FreePorts(),
    ingress: new IngressDirectory(config.dataDir),
    secrets,
  }
}

/**
 * Returns the address at which peers reach this host, preferring IPv4. The address is derived from the settings,
 * because programs start before the daemon is listening.
 */
function addressOf({ advertise, listen, interface: interfaces }: HostConfig): string {
  const endpoints = (advertise.length > 0 ? advertise : listen).map(address => endpointOf(parseAddress(address)))
  const hosts = endpoints.flatMap(endpoint => expandWildcard(endpoint, interfaces)).map(({ host }) => host)
  return hosts.find(host => isIPv4(host)) ?? hosts[0] ?? '127.0.0.1'
}
