// Loads the table into a host that has no daemon.
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { rulesOf } from '../../../daemon/host/private-network/rules.ts'
import { ipNumber, parseSubnet } from '../../../protocol/input/ipv4.ts'
import { sandbox } from '../../support/daemons.ts'
import { ISOLATED_HOST_NEEDS, runWithin, spawnWithin, startIsolatedHost } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'

const [PROGRAM, CONTAINER, NAME, HOST] = ['10.48.1.18', '10.48.1.34', '10.63.240.5', '192.0.2.1']

const attachment = (name: string, runtime: 'process' | 'container', subnet: string) => ({
  layer: name,
  stack: 'shop',
  name,
  runtime,
  subnet: ipNumber(subnet),
  uids: [],
})

const RULES = rulesOf({
  range: parseSubnet('10.48.0.0/12')!,
  port: 7946,
  ownBlocks: [ipNumber('10.48.1.0')],
  peerBlocks: [],
  attachments: [attachment('admin', 'process', '10.48.1.16'), attachment('web', 'container', '10.48.1.32')],
  lingering: [],
  bridges: ['web'],
  instances: [],
  topology: {
    stacks: new Map([['shop', new Set(['10.48.1.16', '10.48.1.32'])]]),
    targets: new Map([['admin.shop.stack', [PROGRAM]]]),
  },
  names: new Map([['admin.shop.stack', ipNumber(NAME)]]),
})

/** An engine publishes a port on every address of the host. */
const PUBLISHED = ['prerouting', 'output']
  .map(
    hook =>
      `chain ${hook} { type nat hook ${hook} priority -100; fib daddr type local tcp dport 80 dnat to ${CONTAINER}; };`,
  )
  .join(' ')

const SERVER = `const [name, host] = process.argv.slice(1)
require('node:net').createServer(socket => socket.end(name)).listen(80, host, () => console.log('ready'))`

test.skipIf(lacks(...ISOLATED_HOST_NEEDS, 'nft', 'socat'))(
  "a port that an engine publishes does not capture the same port of a program's address",
  async () => {
    const box = await sandbox()
    onTestFinished(box.close)
    const [host, container] = await Promise.all(['host', 'web'].map(name => startIsolatedHost(join(box.dir, name))))
    for (const each of [host, container]) onTestFinished(each.close)
    const onHost = `ip link add name web up type veth peer name eth0 netns ${container.pid}
      ip address add 10.48.1.33/28 dev web; for each in ${PROGRAM} ${HOST}; do ip address add $each/32 dev lo; done
      ip route add 10.63.240.0/20 dev lo src ${HOST}; echo "$0" | nft -f -; nft 'table ip engine { ${PUBLISHED} }'`
    runWithin(host.within, 'sh', '-ec', onHost, RULES)
    const inContainer = `ip address add ${CONTAINER}/28 dev eth0; ip link set eth0 up; ip route add default via 10.48.1.33`
    runWithin(container.within, 'sh', '-ec', inContainer)
    for (const [{ within }, ...args] of [
      [host, 'program', PROGRAM],
      [container, 'container', CONTAINER],
    ] as const) {
      const server = spawnWithin(within, process.execPath, '-e', SERVER, ...args)
      onTestFinished(() => void server.kill())
      await once(server.stdout!, 'data')
    }
    const answerTo = (from: typeof host, address: string): Promise<string> =>
      text(spawnWithin(from.within, 'socat', '-u', `TCP:${address}:80,connect-timeout=10`, '-').stdout!)

    expect(await answerTo(host, HOST)).toBe('container')
    for (const from of [host, container])
      expect([await answerTo(from, PROGRAM), await answerTo(from, NAME)]).toEqual(['program', 'program'])
  },
)
