import { dirname } from 'node:path'
import { FleetError, type RunSettings } from '../../../../protocol/index.ts'
import { chownPrivateFiles } from '../../../../rollout/index.ts'
import type { Shell } from '../../../base/command.ts'
import { diskError, isUnwritable } from '../../../base/state/index.ts'
import type { OneOff, ProgramInstance, Runtime, RuntimeInit } from '../runtime.ts'
import { assertReachable, belongsToAnother, openPaths, prepareData } from '../slots/permissions.ts'
import type { Workload } from '../workload.ts'
import { type Account, DEFAULT_USER, findAccount, isOwnUser, isRoot, releaseAccount, withOwnId } from './accounts.ts'
import { type Colour, colouredName } from './colours.ts'
import { LimitGroup } from './limits.ts'

/** Rethrows any error except a full or read-only disk, because the program may be able to run without writing. */
function unlessUnwritable(error: unknown): void {
  if (!isUnwritable(diskError(error, ''))) throw error
}

const argumentsOf = (command: RunSettings['command'] = []): string[] =>
  typeof command === 'string' ? ['/bin/sh', '-c', command] : command

/** Runs the slot's program as a plain host process. Running it as another user requires fleetd to run as root. */
export function createProcessRuntime({ layer, host, log }: RuntimeInit): Runtime {
  const data = host.dataDirectory(layer)
  const nameOf = (colour: Colour): string => colouredName(colour, `app-${layer}`)
  const groups = { blue: new LimitGroup(nameOf('blue'), layer), green: new LimitGroup(nameOf('green'), layer) }

  async function accountOf({ run, fromRelease }: Pick<Workload, 'run' | 'fromRelease'>): Promise<Account | undefined> {
    if (!isRoot()) return undefined
    const user = run.user ?? (fromRelease ? DEFAULT_USER : undefined)
    if (user === undefined) return undefined
    const resolved = isOwnUser(user) ? withOwnId(user, await host.ownUsers.find(layer)) : user
    return fromRelease ? releaseAccount(user, host.releaseUsers, resolved) : findAccount(resolved)
  }

  async function shell(instance: ProgramInstance): Promise<Shell> {
    const account = await accountOf(instance)
    const { attached } = instance
    if (attached !== undefined) await host.network!.attach(attached, account?.uid ?? 0)
    const isolated = instance.fromRelease || account !== undefined
    const defaults = {
      ...(isolated ? { HOME: data } : {}),
      ...(account === undefined ? {} : { USER: account.name, LOGNAME: account.name }),
      // A program shares the host's resolv.conf, so its stack's plain names need this search domain.
      ...(attached && { LOCALDOMAIN: `${attached.stack}.stack.fleet` }),
      // Root can write to a read-only slot, so disable Python's bytecode cache, which would be reported as drift.
      ...((account?.uid ?? process.geteuid?.()) === 0 ? { PYTHONDONTWRITEBYTECODE: '1' } : {}),
    }
    return {
      cwd: instance.slot,
      env: { ...defaults, ...instance.env },
      isolated,
      account,
      noNewPrivileges: instance.fromRelease,
      cgroup: account === undefined || account.uid === 0 ? undefined : await host.ports?.confine(layer, account.uid),
      appDirectories: account === undefined ? [] : [instance.slot, data],
    }
  }

  async function admitIngress({ run }: ProgramInstance, account: Shell['account']): Promise<void> {
    if (run.ingress !== undefined && account !== undefined)
      await host.ingress.admit(account.gid).catch(unlessUnwritable)
  }

  function oneOff(id: string, _directory: string, isMain = false): OneOff {
    const own = new LimitGroup(`run-${id}`, layer)
    return {
      async invocation(instance) {
        const { command, writable, drift, resources } = instance.run
        const { cwd: _cwd, ...context } = await shell(instance)
        const { account } = context
        await openPaths(instance.slot, { writable, ignored: drift.ignore }, account).catch(unlessUnwritable)
        // Do not take over a data directory that another user owns: the running program may still be using it.
        if (isMain || account === undefined || !(await belongsToAnother(data, account)))
          await prepareData(data, account)
        return { ...context, command: argumentsOf(command), cgroup: (await own.create(resources)) ?? context.cgroup }
      },
      exitCause: async () => ((await own.ranOutOfMemory()) ? 'out-of-memory' : undefined),
      remove: () => own.remove(),
    }
  }

  return {
    async verify(workload) {
      if (workload.run.command === undefined) throw new FleetError('refused', 'the release has no run.command')
      const account = await accountOf(workload)
      if (account !== undefined) await assertReachable(dirname(dirname(data)), account)
    },
    async isConfined(workload) {
      // Only a release can be relied on not to modify its slot. A layer in the host's configuration can change its user
      // or writable paths while it keeps the same slot.
      const account = workload.fromRelease ? await accountOf(workload).catch(() => undefined) : undefined
      return account !== undefined && account.uid !== 0
    },
    load: async () => undefined,
    async activate(instance, slot) {
      const account = await accountOf(instance)
      if (account !== undefined && slot?.mayHavePrivateFiles !== false) await chownPrivateFiles(instance.slot, account)
    },
    async invocation(instance) {
      const { command, writable, drift } = instance.run
      const { cwd: _cwd, ...context } = await shell(instance)
      const { account } = context
      // The user can change without a rollout, as when an unprivileged daemon becomes root.
      if (account !== undefined && (await belongsToAnother(data, account)))
        await chownPrivateFiles(instance.slot, account).catch(unlessUnwritable)
      await openPaths(instance.slot, { writable, ignored: drift.ignore }, account).catch(unlessUnwritable)
      await prepareData(data, account).catch(unlessUnwritable)
      await admitIngress(instance, account)
      return { ...context, command: argumentsOf(command), lowPorts: instance.fromRelease }
    },
    dataOwner: async instance => (await accountOf(instance))?.uid ?? process.geteuid?.(),
    oneOff,
    exec: (_id, colour) => ({
      async invocation(instance) {
        const { cwd: _cwd, ...context } = await shell(instance)
        const cgroup = groups[colour].path ?? context.cgroup
        // With fewer capabilities than the program, a debugger could not look into it.
        return { ...context, command: argumentsOf(instance.run.command), cgroup, lowPorts: instance.fromRelease }
      },
      exitCause: async () => undefined,
      remove: async () => undefined,
    }),
    shell,
    // If the limits cannot be set, start the program without them. `limitProblem` reports this to the operator.
    limit: ({ resources }, colour) =>
      groups[colour]
        .create(resources)
        .catch(
          error =>
            void log.error({ err: error }, "cannot set the program's CPU and memory limits; starting it without them"),
        ),
    async limitProblem({ resources }, pid) {
      const problem = await groups.blue.problem(resources)
      const isLimited = resources?.memory !== undefined || resources?.cpus !== undefined
      if (problem !== undefined || pid === undefined || !isLimited) return problem
      if ((await groups.blue.contains(pid)) || (await groups.green.contains(pid))) return undefined
      return `the program was started without its CPU and memory limits; see the daemon's log, and run "fleetctl restart ${layer}"`
    },
    locate: async (colour, pid) => ({ pid, cgroup: nameOf(colour) }),
    exitCause: async colour => ((await groups[colour].ranOutOfMemory()) ? 'out-of-memory' : undefined),
    stopped: colour =>
      groups[colour].remove().catch(error => log.warn({ err: error }, "cannot delete the program's cgroup")),
    unload: async () => undefined,
  }
}
