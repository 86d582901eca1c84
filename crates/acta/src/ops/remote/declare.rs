//! Generates both sides of a call from its one declaration.

/// Generates the enum `Call`, the operations of `Performer`, the reads of `Remote`, and `CallerOps::answer`.
macro_rules! calls {
    (
        operations { $($operation:ident: $perform:ident($($given:ident: $given_type:ty),*) -> $result:ty;)+ }
        reads($ops:ident) { $($read:ident: $method:ident($($asked:ident: $asked_type:ty),*) -> $found:ty $(where $check:expr)?;)+ }
        others { $($other:ident($($field:ident: $field_type:ty),*) -> $answer:ty;)+ }
    ) => {
        #[derive(Debug)]
        #[allow(clippy::large_enum_variant, reason = "a call lives only while it is sent")]
        pub(crate) enum Call {
            $($operation { $($given: $given_type),* },)+
            $($read { $($asked: $asked_type),* },)+
            $($other { $($field: $field_type),* },)+
        }

        wire_enums!(Call { $($operation { $($given),* },)+ $($read { $($asked),* },)+ $($other { $($field),* },)+ });

        // These return boxes, because an `async fn` is compiled again in every crate that awaits it.
        impl<'l> Performer<'l> {
            $(pub(crate) fn $perform(self, $($given: $given_type),*) -> BoxFuture<'l, Result<$result>> {
                match self.remote {
                    Some(remote) => Box::pin(remote.act(self.ledger, Call::$operation { $($given),* })),
                    None => Box::pin(async move { self.ops().$perform($($given),*).await }),
                }
            })+
        }

        impl super::Remote {
            $(pub(super) fn $method(&self, $($asked: $asked_type),*) -> BoxFuture<'_, Result<$found>> {
                Box::pin(self.call(Call::$read { $($asked),* }))
            })+
        }

        impl CallerOps<'_> {
            /// Answers an operation or a read.
            pub(super) fn answer(&self, call: Call) -> BoxFuture<'_, Result<Vec<u8>>> {
                let $ops = self;
                match call {
                    $(Call::$operation { $($given),* } => Box::pin(async move {
                        answer::<$result>($ops.$perform($($given),*).await)
                    }),)+
                    $(Call::$read { $($asked),* } => Box::pin(async move {
                        answer::<$found>(calls!(@reader $ops $($check)?).$method($($asked),*).await)
                    }),)+
                    _ => Box::pin(async { Err(malformed("this server does not answer its call")) }),
                }
            }
        }

        #[cfg(test)]
        impl Call {
            /// Decodes a response to this call as the declared type, and encodes it again.
            pub(super) fn rewrite(&self, answer: &[u8]) -> Result<Vec<u8>> {
                Ok(match self {
                    $(Self::$operation { .. } => frame(&unframe::<Result<$result>>(answer)?.0, &[]),)+
                    $(Self::$read { .. } => frame(&unframe::<Result<$found>>(answer)?.0, &[]),)+
                    $(Self::$other { .. } => frame(&unframe::<Result<$answer>>(answer)?.0, &[]),)+
                })
            }
        }
    };
    (@reader $ops:ident) => { $ops };
    (@reader $ops:ident $check:expr) => { $check.map(|_| $ops.ledger.store())? };
}

pub(super) use calls;
