import { createHandlers, type EventHandlers } from '../../host/handlers/index.ts'
import type { DaemonContext } from './context.ts'

/** The scripts that run on member events, user events and queries. */
export async function wireHandlers({ node, config, live, eventBus }: DaemonContext): Promise<EventHandlers> {
  const { dataDir, network, directory, labels, now, log } = node
  const handlers = await createHandlers({
    config,
    eventBus,
    store: dataDir,
    self: () => ({
      id: network.self,
      name: config.name,
      ...labels(),
      tags: directory.members()?.record().tags ?? labels().tags,
    }),
    nameOf: id => directory.find(id)?.name,
    members: directory.all,
    now,
    log,
  })
  live.onReload(handlers.configure)
  return handlers
}
