//! Runs the kit's S3 server for a script, until its input ends. Takes the bucket's name, and prints the server's address.

use std::sync::{Arc, Mutex};
use std::{env, io};

use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use weir_test_kit::s3::{Bucket, router};

fn main() -> io::Result<()> {
    let mut bucket = Bucket::default();
    bucket.name = env::args().nth(1);
    let router = router(Arc::new(Mutex::new(bucket)));
    let runtime = Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    println!("http://{}", listener.local_addr()?);
    runtime.spawn(axum::serve(listener, router).into_future());
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
