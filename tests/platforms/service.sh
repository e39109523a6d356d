# shellcheck shell=bash
# The life of the Debian package, as src/docs/install.md describes it. systemd.sh runs this in a booted system.
# shellcheck source=tests/platforms/checks.sh
source /src/tests/platforms/checks.sh

config=/etc/weir/weir.toml
property() { systemctl show --property "$1" --value weir; }
main_pid() { property MainPID; }
has_replaced() { [ "$(main_pid)" != "$1" ] && systemctl is-active weir; }
systemctl --version | sed -n 1p

echo "Installing does not start the service"
dpkg --install /step/weir_*.deb
fails systemctl is-active --quiet weir
fails systemctl is-enabled --quiet weir
cp $config /tmp/packaged.toml

echo "A start with a wrong configuration fails, logs an error, and is not repeated"
echo 'zoen = "a"' >>$config
fails systemctl start weir
eventually prints zoen journalctl --identifier weir --priority err
prints failed property SubState

echo "A start fails if the port is taken"
cp /tmp/packaged.toml $config
systemd-run --quiet --unit occupant --socket-property ListenStream=127.0.0.1:4437 true
fails systemctl start weir
eventually prints 127.0.0.1:4437 journalctl --identifier weir --priority err
systemctl stop weir
systemctl stop occupant.socket
rm -r /var/lib/weir

echo "The first node of a cluster starts without the others"
echo 'nodes = ["127.0.0.1:4436", "127.0.0.1:4446", "127.0.0.1:4456"]' >>$config
systemctl start weir
prints 503 is_ready 4437
systemctl stop weir
prints success property Result
rm -r /var/lib/weir

echo "A start returns when the node serves"
cp /tmp/packaged.toml $config
systemctl enable --now weir
create_stream 4437
[ "$(stat --format %U "/proc/$(main_pid)")" = weir ]
systemctl restart weir
has_stream 4437

for signal in KILL HUP; do
    echo "The node comes back after SIG$signal"
    pid=$(main_pid)
    kill -$signal "$pid"
    eventually has_replaced "$pid"
    eventually has_stream 4437
done

echo "The service can use a backup that root has restored"
weir cluster backup /tmp/backup --admin-url http://127.0.0.1:4439
systemctl stop weir
prints success property Result
find /var/lib/weir -mindepth 1 -delete
weir cluster restore /tmp/backup --data-dir /var/lib/weir
systemctl start weir
eventually has_stream 4437
prints "has taken its original's place" weir cluster promote

echo "The command in the configuration creates a token that the service can read"
sed -n 's/^# *\(openssl .*\)sudo /\1/p' $config | sh
sed -i 's/^#auth_token_file/auth_token_file/' $config
systemctl restart weir
prints 401 create_stream 4437
prints greeting weir stream list --token-file /etc/weir/token

echo "Installing again does not restart it"
pid=$(main_pid)
dpkg --install /step/weir_*.deb
[ "$(main_pid)" = "$pid" ]

echo "Removing stops it, and purging keeps the data"
dpkg --remove weir
[[ ! -e /proc/$pid && -e $config ]]
dpkg --purge weir
[[ ! -e $config && -e /var/lib/weir/identity.json ]]
