const GIVE_UP_MS = 60_000

/** Passes each event of a reply to `onEvent`, once. Returns how the reply has ended, or "disconnected". */
export function follow(url, onEvent, lastId = "") {
  return new Promise((resolve) => {
    let failingSince

    function connect() {
      const source = new EventSource(`${url}?after=${encodeURIComponent(lastId)}`)
      source.onopen = () => (failingSince = undefined)
      source.onmessage = (message) => {
        lastId = message.lastEventId
        onEvent(JSON.parse(message.data))
      }
      source.addEventListener("end", (message) => {
        source.close()
        resolve(JSON.parse(message.data).state)
      })
      source.onerror = () => {
        failingSince ??= Date.now()
        if (Date.now() - failingSince > GIVE_UP_MS) {
          source.close()
          resolve("disconnected")
        } else if (source.readyState === EventSource.CLOSED) {
          // An EventSource reconnects after a lost connection, but not after a status such as a proxy's 502.
          setTimeout(connect, 1000)
        }
      }
    }

    connect()
  })
}
