// The flags that decide how a container resolves names.
import { isIP } from 'node:net'
import { settings } from '../../../../protocol/index.ts'
import { hasResolver, knowsStacks, RESOLVER_ADDRESS, resolverFlags } from '../../resolver/index.ts'
import type { ProgramInstance } from '../runtime.ts'
import type { Engine } from './engine.ts'
import { flagsFor } from './flags.ts'

export async function nameFlags(engine: Engine, instance: ProgramInstance): Promise<string[]> {
  const { run, attached } = instance
  const hosts = (run.extraHosts ?? []).map(settings.splitExtraHost).map(({ name, address }) => {
    return `--add-host=${name}:${address === settings.HOST_GATEWAY ? hostGateway(engine, instance) : address}`
  })
  if (run.networkMode === 'none') return hosts
  const hasBridge = attached?.runtime === 'container'
  // The resolver knows a private container by its address, and asks the container's name servers for it.
  const servers = hasBridge || !run.dns?.length ? resolverFlags() : flagsFor('dns', run.dns)
  const options = flagsFor('dns-opt', run.dnsOptions)
  if (attached === undefined) return [...hosts, ...servers, ...flagsFor('dns-search', run.dnsSearch), ...options]
  const domains = [`${attached.stack}.stack.fleet`, ...(run.dnsSearch ?? []).filter(domain => domain !== '.')]
  // Docker's own `ndots:0` keeps musl from using the search domain. But with any other, its server at 127.0.0.11 drops
  // the plain names that nginx asks it for. So that option stays if the resolver answers plain names, and the app has no
  // search domains of its own.
  const passesPlainNames =
    engine.name === 'docker' && hasBridge && domains.length === 1 && (await knowsStacks()) === true
  const dots = passesPlainNames ? [] : ['--dns-opt=ndots:1']
  return [...hosts, ...servers, ...flagsFor('dns-search', domains), ...dots, ...options]
}

/** Podman knows `host-gateway` only from 5.3 on, and a private container may not connect to its own gateway. */
function hostGateway(engine: Engine, { env: { FLEET_ADDRESS = '' } }: ProgramInstance): string {
  if (engine.name === 'docker') return settings.HOST_GATEWAY
  if (hasResolver()) return RESOLVER_ADDRESS
  return isIP(FLEET_ADDRESS) === 0 ? settings.HOST_GATEWAY : FLEET_ADDRESS
}
