// Helpers that roll out the `os` layer to one machine that runs the test app.
import { expect } from 'vitest'
import type { RolloutStatusView } from '../../protocol/index.ts'
import { getJson } from '../support/http.ts'
import { eventually } from '../support/wait.ts'
import { GROUP, openLab } from './lab.ts'
import { installedSystem } from './systems.ts'
import type { Changes } from './variants.ts'
import { BOOT_SECONDS } from './vm.ts'

const SLOW = { seconds: 1_200, everyMs: 3_000 }

export async function machineWithApp() {
  const lab = await openLab()
  const vm = await lab.boot('m1')
  await lab.deployApp()
  const status = (): Promise<RolloutStatusView> => getJson(lab.ops, `/v1/rollouts/${GROUP}?app=os`)
  const identity = async () => ({
    node: (await lab.member('m1'))?.id,
    machine: await vm.run('cat /etc/machine-id'),
    app: await eventually('the app', () => lab.askApp(vm), { seconds: BOOT_SECONDS, everyMs: 1_000 }),
  })
  const self = {
    lab,
    vm,
    identity,
    /** Publishes a system image that has `version` in /etc/version. */
    publish: async (version: string, changes: Changes = {}) =>
      lab.publish(version, await installedSystem(), { '/etc/version': version, ...changes }),
    /** Submits the plan without watching the rollout. */
    async start(image: string, ...flags: string[]) {
      const plan = ['--group', GROUP, '--layer', 'os', '--image', image, '--progress-deadline', '30m', '--no-copy']
      const before = (await status().catch(() => undefined))?.generation
      // Retry on exit code 7 (no quorum): the emulated machine is its group's only voter and may be too busy to answer.
      const submit = async () => {
        if ((await status().catch(() => undefined))?.generation !== before) return { code: 0, stderr: '' }
        const result = await lab.ops.ctl('rollout', 'start', ...plan, '--min-healthy', '5s', '--detach', ...flags)
        return result.code !== 7 && result
      }
      const { code, stderr } = await eventually('a quorum', submit, { seconds: BOOT_SECONDS, everyMs: 5_000 })
      expect(code, stderr).toBe(0)
    },
    async ends(phase: 'done' | 'rolled-back'): Promise<RolloutStatusView> {
      const isOver = ({ phase, permits }: RolloutStatusView) =>
        !['rolling', 'reversing'].includes(phase) && permits.length === 0
      const last = await eventually('the rollout to end', () => status().then(seen => isOver(seen) && seen), {
        ...SLOW,
        seen: () => vm.console().slice(-3_000),
      })
      expect(last.phase, last.reason).toBe(phase)
      return last
    },
    /** Waits until the machine reports `version` to the operator's daemon, then checks the machine's /etc/version. */
    async runs(version: string | null) {
      const reported = async () => {
        const { members } = await getJson<{
          members: { name: string; status: string; layers: { layer: string; version: string | null }[] }[]
        }>(lab.ops, '/v1/members')
        const member = members.find(({ name, status }) => name === 'm1' && status === 'alive')
        return member?.layers.find(({ layer }) => layer === 'os')?.version
      }
      await expect.poll(reported, { timeout: BOOT_SECONDS * 1_000, interval: 2_000 }).toBe(version && `os:${version}`)
      expect(await vm.run('cat /etc/version 2>/dev/null || true')).toBe(version ?? '')
    },
  }
  return self
}

export type MachineWithApp = Awaited<ReturnType<typeof machineWithApp>>
