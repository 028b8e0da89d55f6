const http = require('node:http')

const { GREETING, FLEET_NODE_NAME, PORT } = process.env
const server = http.createServer((_request, response) => response.end(`${GREETING} from ${FLEET_NODE_NAME}\n`))
server.listen(PORT, () => console.log(`listening on port ${PORT}`))
process.on('SIGTERM', () => server.close())
