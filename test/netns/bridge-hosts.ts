import type { Daemon } from '../support/daemons.ts'
import type { Host, Lan, World } from '../support/netns.ts'
import { addressOf, PORT } from './support.ts'

export const DOCKER = '172.17.0.1'
export const multiaddr = (host: string): string => `/ip4/${host}/tcp/${PORT}`

/** A host whose eth0 is created after the interfaces that `prepare` adds. */
export function hostAt(world: World, lan: Lan, index: number, prepare: (host: Host) => void): Host {
  const host = world.host(`n${index}`)
  prepare(host)
  host.plug(lan, 'eth0', [`${addressOf(index)}/24`])
  host.run('ip', 'route', 'add', 'default', 'via', '10.77.0.254')
  return host
}
export const docker = (host: Host): void => host.bridge('docker0', `${DOCKER}/16`)

export async function addressesAt(daemon: Daemon, name: string): Promise<string[]> {
  const { members } = await daemon.json<{ members: { name: string; addrs: string[] }[] }>('members')
  return members.find(member => member.name === name)?.addrs ?? []
}
