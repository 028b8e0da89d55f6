import pLimit from 'p-limit'
import type { AppView, MemberView } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import type { Release } from '../../protocol/index.ts'
import {
  ledgerStateOf,
  leftRunning,
  missingReplicas,
  overcommittedHosts,
  portConflicts,
} from '../apps/status/misplaced.ts'
import type { Context } from '../context.ts'
import type { Facts, ReleaseFact } from './types.ts'

const CONCURRENCY = 8

/** Ignores `not-found`, which occurs if an older daemon lacks a route or no reachable member has a manifest. */
function unlessNotFound(error: unknown): undefined {
  if (toFleetError(error).code !== 'not-found') throw error
  return undefined
}

/** Fetches the facts about releases. Never throws, so that the other checks still run in a badly broken fleet. */
export function gatherReleases(
  context: Context,
  members: readonly MemberView[],
  voters: Promise<Pick<Facts, 'voters'>>,
): Promise<Pick<Facts, 'releases' | 'releasesError'>> {
  return readReleases(context, members, voters).then(
    releases => ({ releases }),
    (error: unknown) => ({ releases: [], releasesError: toFleetError(error).message }),
  )
}

/** Lists the deployed apps. Each entry includes the hosts that refuse the app's release, with their reasons. */
async function readReleases(
  context: Context,
  members: readonly MemberView[],
  report: Promise<Pick<Facts, 'voters'>>,
): Promise<ReleaseFact[]> {
  const { client } = context
  const answer = await client.call('GET /v1/apps', { query: {} }).catch(unlessNotFound)
  const reachable = new Map(members.filter(isReachable).map(member => [member.id, member]))

  const failsService = (node: MemberView['id'], { run }: Release): boolean =>
    reachable
      .get(node)
      ?.services.some(({ name, health }) => health === 'failing' && Object.hasOwn(run.services ?? {}, name)) === true

  async function releaseOf(view: AppView): Promise<ReleaseFact | undefined> {
    const { app, group, target, hosts } = view
    if (target === null) return undefined
    const manifest = await client
      .call('GET /v1/manifests/:digest', { params: { digest: target.digest } })
      .catch(unlessNotFound)
    if (manifest?.release === undefined || manifest.release.undeploy !== undefined) return undefined
    const { kind, release } = manifest
    const lacking = new Set(
      hosts.filter(host => host.digest === null && reachable.has(host.node)).map(host => host.node),
    )
    // Gossip shows only that a host lacks the app. The preflight check gets the reason from the host itself.
    const { hosts: verdicts } =
      lacking.size === 0
        ? { hosts: [] }
        : await client.stream(
            'POST /v1/rollouts/:group/preflight',
            {
              params: { group },
              // The app's view already says if it waits for its data.
              query: view.data === undefined ? {} : { allowDataLoss: 'true' },
              body: { layer: app, kind, release },
            },
            () => undefined,
          )
    return {
      app,
      group,
      leftRunning: await leftRunning(context, view, release),
      missingReplicas: missingReplicas(view, ledgerStateOf((await report).voters ?? [], view)),
      dataProblem: view.data?.problem,
      problems: view.problems,
      domains: view.domains,
      failingServices: hosts
        .filter(({ node, health, problem }) => health === 'passing' && problem !== null && failsService(node, release))
        .map(({ name, problem }) => `${name}: ${problem}`),
      portConflicts: portConflicts(view),
      overcommitted: overcommittedHosts(view),
      isContainer: kind === 'oci',
      runsOn: hosts.filter(({ digest }) => digest !== null).map(({ node }) => node),
      refusals: verdicts.flatMap(({ node, name, problem }) =>
        problem !== null && lacking.has(node) ? [{ name, reason: problem }] : [],
      ),
    }
  }

  const limit = pLimit(CONCURRENCY)
  const found = await Promise.all((answer?.apps ?? []).map(app => limit(releaseOf, app)))
  return found.filter(release => release !== undefined)
}
