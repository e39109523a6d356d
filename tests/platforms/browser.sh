# shellcheck shell=bash
# Starts three nodes, the smallest chat and the WebDriver server of the browser $1, and runs chat.mjs against them.
# shellcheck source=tests/platforms/checks.sh
source /src/tests/platforms/checks.sh

PATH=/step/node/bin:$PATH
./weir dev --nodes 3 --base-port 4437 &>weir.log &
for port in 4437 4447 4457; do eventually is_ready $port; done
PORT=3000 node examples/smallest/server.ts http://127.0.0.1:{4437,4447,4457} &>chat.log &
if [ "$1" = firefox ]; then
    MOZ_HEADLESS=1 ./geckodriver --host 127.0.0.1 --port 4444 &>driver.log &
else
    xvfb-run WebKitWebDriver --host=127.0.0.1 --port=4444 &>driver.log &
fi
eventually http http://127.0.0.1:3000
eventually http http://127.0.0.1:4444/status
node /src/tests/platforms/chat.mjs http://127.0.0.1:4444 http://127.0.0.1:3000 "$(<weir-data/node-1/LOCK)"
