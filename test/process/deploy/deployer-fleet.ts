import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { generateKeyPair, type Info, type KeyPair, type MembersResult } from '../../../protocol/index.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'

export const TOKEN = 'f00dfeed'.repeat(8)

export interface DeployerFleet {
  /** The fleet's daemons. The first daemon serves the API over TLS. */
  readonly daemons: readonly Daemon[]
  readonly address: string
  readonly fingerprint: string
  /** A deployer key that may deploy the app `shop` to group web and use the secret SHOP_TOKEN. */
  readonly key: KeyPair
}

export async function deployerFleet(box: Sandbox, groups: readonly string[]): Promise<DeployerFleet> {
  const tokenFile = join(box.dir, 'api.token')
  writeFileSync(tokenFile, TOKEN, { mode: 0o600 })
  const daemons = await box.fleet(groups.length, index => ({
    group: groups[index]!,
    flags: index === 0 ? ['--api', '127.0.0.1:0', '--api-token-file', tokenFile] : [],
  }))
  const first = daemons[0]!
  await eventually('all members to be known', async () => {
    const { members } = await first.json<MembersResult>('members')
    return members.filter(({ features }) => features?.includes('releases')).length === groups.length
  })
  const key = generateKeyPair()
  const grant = ['--apps', 'shop', '--groups', 'web', '--secrets', 'SHOP_TOKEN']
  await first.json('policy', 'edit', '--add-deployer', key.publicKey, ...grant)
  for (const daemon of daemons.slice(1))
    await eventually('the policy to arrive', async () =>
      (await daemon.ctl('policy', 'show')).stdout.includes(key.publicKey),
    )
  const { api, apiFingerprint } = await first.json<Info>('info')
  return { daemons, key, address: api.find(each => each.startsWith('https://'))!, fingerprint: apiFingerprint! }
}

/** Writes an app whose program prints `message` and then runs `last`. */
export function writeApp(directory: string, name: string, message: string, last = 'exec sleep 600'): string {
  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'message'), `${message}\n`)
  const run = { command: `cat message; ${last}` }
  const rollout = { minHealthy: '300ms', deadline: '8s' }
  writeFileSync(join(directory, 'deploy.yaml'), stringify({ name, group: 'web', source: '.', run, rollout }))
  return directory
}
