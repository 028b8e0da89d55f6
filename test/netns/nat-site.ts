import type { Host, Lan, World } from '../support/netns.ts'

export interface NatSite {
  /** The NAT router. Its uplink is the interface `wan`. */
  readonly router: Host
  readonly hosts: readonly Host[]
}

/**
 * Creates a NAT router at 10.77.0.(index + 1) with hosts behind it. The hosts' addresses start at 192.168.SUBNET.2 and
 * cannot be dialled from outside.
 */
export function natSite(world: World, wan: Lan, index: number, names: readonly string[], subnet = index): NatSite {
  const home = world.lan()
  const router = world.host(`router${index}`)
  router.plug(wan, 'wan', [`10.77.0.${index + 1}/24`])
  router.plug(home, 'home', [`192.168.${subnet}.1/24`])
  router.run('sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward')
  router.run('nft', 'add table ip nat')
  router.run('nft', 'add chain ip nat post { type nat hook postrouting priority 100; }')
  router.run('nft', 'add rule ip nat post oifname "wan" masquerade')
  const hosts = names.map((name, at) => {
    const host = world.host(name)
    host.plug(home, 'eth0', [`192.168.${subnet}.${at + 2}/24`])
    host.run('ip', 'route', 'add', 'default', 'via', `192.168.${subnet}.1`)
    return host
  })
  return { router, hosts }
}
