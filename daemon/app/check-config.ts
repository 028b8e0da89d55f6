import { accessSync, constants, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  certify,
  createFleetGenesis,
  FEATURES,
  FleetError,
  generateKeyPair,
  type InviteToken,
  isToken,
  millis,
  type NodeRecord,
  nodeIdOf,
  parseToken,
  RECORD,
  sign,
  toFleetError,
  tokenIn,
} from '../../protocol/index.ts'
import { readTokens } from '../api/http/access.ts'
import { givenIdentity } from '../api/http/identity.ts'
import { isUnix } from '../api/http/listen.ts'
import { assertCredentialFiles } from '../api/listen-check.ts'
import { wallClock } from '../base/clock.ts'
import { readTokenFile } from '../base/token-file.ts'
import { readOperatorKey } from '../cluster/operator-key.ts'
import type { Config } from '../config/index.ts'
import { configuredLabels, labelsUnder } from '../config/live-config.ts'
import { assertInterfacesExist } from '../network/addresses/advertised.ts'
import { addressChecks } from './check-addresses.ts'

type Check = () => unknown

/**
 * Checks the files, invites and addresses that the settings refer to, for `--check-config`. It changes nothing, and is
 * safe while the daemon runs. Throws `bad-input` with one line for each problem.
 */
export async function assertStartable(config: Config): Promise<void> {
  const checks = [
    () => assertDirectory(config.dataDir),
    ...credentialChecks(config),
    ...membershipChecks(config),
    () => assertInterfacesExist(config.interface),
    ...addressChecks(config),
  ]
  const problems = new Set<string>()
  for (const check of checks) {
    try {
      await check()
    } catch (error) {
      problems.add(toFleetError(error).message)
    }
  }
  if (problems.size > 0) throw new FleetError('bad-input', [...problems].join('\n'))
}

/** Returns 'directory' or 'file', or the error code if stat(2) fails. */
function kindOf(path: string): string | undefined {
  try {
    return statSync(path).isDirectory() ? 'directory' : 'file'
  } catch (error) {
    return (error as NodeJS.ErrnoException).code
  }
}

function assertDirectory(path: string): void {
  if (kindOf(path) === 'file' || kindOf(path) === 'ENOTDIR')
    throw new FleetError('bad-input', `dataDir: ${path} is not a directory; choose another with --data-dir`)
  let existing = resolve(path)
  while (kindOf(existing) === 'ENOENT') existing = dirname(existing)
  try {
    accessSync(existing, constants.W_OK | constants.X_OK)
  } catch (error) {
    // Report only EACCES. A read-only or full disk is not fatal: the daemon starts and waits until it can write.
    if ((error as NodeJS.ErrnoException).code === 'EACCES')
      throw new FleetError(
        'bad-input',
        `dataDir: this user may not write to ${existing}; run this as the daemon's user, or choose another --data-dir`,
      )
  }
}

function credentialChecks(config: Config): Check[] {
  const {
    apiTokenFile,
    metricsTokenFile,
    apiCertFile: certFile,
    apiKeyFile: keyFile,
    serfRpc,
    serfRpcAuthFile,
  } = config
  const none = { ...config, init: false, api: [], serfRpc: undefined }
  // Run `assertCredentialFiles` before reading a file. If the user passed a secret instead of a path, that function's
  // error omits the secret, whereas a read error would print it.
  const check = (part: Partial<Config>, read: Check) => () => assertCredentialFiles({ ...none, ...part }).then(read)
  const checks: Check[] = []
  if ((apiTokenFile ?? metricsTokenFile) !== undefined && !config.api.every(isUnix)) {
    checks.push(check({ api: config.api }, () => readTokens(config)))
    if (certFile !== undefined && keyFile !== undefined)
      checks.push(check({ api: config.api }, () => givenIdentity({ certFile, keyFile })))
  }
  if (serfRpc !== undefined && serfRpcAuthFile !== undefined) {
    const use = 'Serf clients'
    checks.push(check({ serfRpc }, async () => tokenIn(await readTokenFile(serfRpcAuthFile, use), use)))
  }
  return [...checks, check({ init: config.init }, () => undefined)]
}

/** Returns the checks for founding or joining a fleet. An existing member needs no operator key or unexpired invite. */
function membershipChecks(config: Config): Check[] {
  const isNew = kindOf(join(config.dataDir, 'state/fleet')) === 'ENOENT'
  const invites = config.join.filter(isToken)
  const redeemed = isNew ? invites.shift() : undefined
  return [
    () => assertRecordFits(config, redeemed === undefined ? undefined : parseToken(redeemed, wallClock())),
    ...(isNew && config.init && redeemed === undefined ? [() => readOperatorKey(config.operatorKey)] : []),
    ...invites.map(invite => () => parseToken(invite, millis(0))),
  ]
}

/**
 * Checks that the host's member record fits the size limit, by signing a sample record with a throwaway key. Without
 * `invite`, the sample uses a minimal generated invite.
 */
function assertRecordFits(config: Config, invite: InviteToken | undefined): void {
  const [key, now] = [generateKeyPair(), wallClock()]
  const node = nodeIdOf(key.publicKey)
  const token = invite ?? createFleetGenesis(key, node, now)
  const services = Object.entries(config.services).map(([name, { port, protocol }]) => ({ name, port, protocol }))
  const record: NodeRecord = {
    ...labelsUnder(token, configuredLabels(config)),
    node,
    name: config.name,
    epoch: now,
    seq: 1,
    presence: 'here',
    version: '0.0.0',
    features: [...FEATURES],
    memory: Number.MAX_SAFE_INTEGER,
    // Addresses need no check, because the daemon omits any that do not fit into the record.
    addresses: [],
    certificate: certify(token, node, now).bytes,
    ...(services.length > 0 && { services }),
  }
  sign(RECORD, token.fleet, now, record, [key])
}
