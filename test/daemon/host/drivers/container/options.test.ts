import { describe, expect, test } from 'vitest'
import { programArguments, settingFlags } from '../../../../../daemon/host/drivers/container/flags.ts'
import { assertConsent, powersOf } from '../../../../../daemon/host/drivers/container/powers.ts'
import { settings } from '../../../../../protocol/index.ts'

const parse = (run: object) => settings.runSchema.parse(run)
const imageOn = (name: string) => ({
  name: 'IMAGE',
  engine: { name, canLimit: { memory: true, cpus: true } },
  layout: { entrypoint: ['/entry', '-v'], command: ['serve'], stopSignal: '', shell: [] },
})
const flagsOf = (engine: string, run: object): string[] =>
  settingFlags(imageOn(engine), { run: parse(run) }, { uid: 5, gid: 6 })

test.for([
  { capAdd: ['CHOWN,SYS_ADMIN'] },
  { groupAdd: ['keep-groups'] },
  { sysctls: { 'net.core.somaxconn': '1,net.ipv4.ip_forward=1' } },
  { sysctls: { 'kernel.core_pattern': 'core' } },
  { tmpfs: ['/mnt:bind'] },
  { tmpfs: ['//proc/sys'] },
  { tmpfs: ['/a/../dev'] },
  { extraHosts: ['a:192.0.2.1,b:192.0.2.2'] },
  { dns: ['none'] },
  { ulimits: { host: 1 } },
  { ulimits: { nofile: { soft: 2, hard: 1 } } },
  { labels: { 'io.containers.autoupdate': 'registry' } },
  { runtime: '/bin/sh' },
  { pid: 'container:other' },
  { networkMode: 'fleetd-10-48-0-16' },
  { gpus: ['0",capabilities=utility'] },
  { aliases: ['db.blog.stack.fleet'] },
])('rejects %j, which an engine would read as something else', run =>
  expect(settings.runSchema.safeParse(run).success).toBe(false),
)

describe("the host's consent", () => {
  test.for([
    { privileged: true },
    { capAdd: ['cap_net_raw'] },
    { capAdd: ['MKNOD'] },
    { capAdd: ['all'] },
    { securityOpt: ['seccomp:unconfined'] },
    { securityOpt: ['no-new-privileges:false'] },
    { devices: ['/dev/fuse'] },
    { gpus: 1 },
    { runtime: 'runsc' },
    { networkMode: 'host' },
    ...['pid', 'ipc', 'uts', 'cgroup', 'userns'].map(key => ({ [key]: 'host' })),
    { sysctls: { 'net.ipv6.conf.all.disable_ipv6': '0' } },
    { ulimits: { rtprio: { soft: 0, hard: -1 } } },
    { tmpfs: ['/x:dev'] },
    { oomScoreAdj: -1 },
    { resources: { cpuShares: 1025 } },
  ])('is needed for %j', written => {
    const run = parse(written)
    expect(() => assertConsent({ run, fromRelease: true }, undefined)).toThrow(/add root to releaseUsers/)
    assertConsent({ run, fromRelease: true }, ['root'])
    assertConsent({ run, fromRelease: false }, undefined)
  })

  test('is not needed for the usual hardening and tuning', () => {
    const run = parse({
      privileged: false,
      capDrop: ['ALL'],
      capAdd: ['CAP_CHOWN', 'net_bind_service'],
      securityOpt: ['no-new-privileges:true'],
      sysctls: { 'net.core.somaxconn': '1024', 'net.ipv6.conf.all.disable_ipv6': '1' },
      ulimits: { memlock: -1, nofile: 65_536 },
      networkMode: 'none',
      oomScoreAdj: 500,
    })
    expect(powersOf(run)).toEqual([])
  })
})

test.for([
  [{ command: ['x'] }, ['IMAGE', 'x']],
  [{ command: [] }, ['--entrypoint=/entry', 'IMAGE', '-v']],
  [{ entrypoint: ['a', '--privileged'] }, ['--entrypoint=a', 'IMAGE', '--privileged']],
  [{ entrypoint: [] }, ['--entrypoint=serve', 'IMAGE']],
  [{ entrypoint: [''], command: ['x', 'y'] }, ['--entrypoint=x', 'IMAGE', 'y']],
])('runs %j as Docker would', ([run, expected]) =>
  expect(programArguments(imageOn('docker'), parse(run))).toEqual(expected),
)

test('drops MKNOD and, on the private network, NET_RAW, unless they are added', () => {
  const capabilities = (run: object) => flagsOf('podman', run).filter(flag => flag.startsWith('--cap'))
  expect(capabilities({ network: 'private' })).toEqual(['--cap-drop=MKNOD', '--cap-drop=NET_RAW'])
  expect(capabilities({ network: 'private', capAdd: ['cap_net_raw'] })).toEqual([
    '--cap-drop=MKNOD',
    '--cap-add=NET_RAW',
  ])
})

test("names GPUs in each engine's way", () => {
  expect(flagsOf('docker', { gpus: ['0', '2'] })).toContain('--gpus="device=0,2"')
  expect(flagsOf('podman', { gpus: 2 }).slice(-2)).toEqual(['--device=nvidia.com/gpu=0', '--device=nvidia.com/gpu=1'])
})

test("refuses a tmpfs under podman for an owner other than the container's user", () =>
  expect(() => flagsOf('podman', { tmpfs: ['/x:uid=7'] })).toThrow(/only to the container's user, 5:6/))

test('a program may not have the options of a container', () =>
  expect(
    settings
      .runProblems(parse({ command: 'x', capDrop: ['ALL'], resources: { pids: 9 } }), false)
      .map(({ path }) => path),
  ).toEqual([['capDrop'], ['resources', 'pids']]))
